//! The files and the client side of a cluster that issues its own certificates: `milena serve
//! --secure` creates its CA, `milena cluster token` invites another node, and `milena serve --join
//! TOKEN` gets that node's certificate (`docs/decisions/0012`). The server side is `ca::service`.

mod admission;
mod ca_connection;
mod damaged_files;
mod error;
mod identity_files;
mod join;
mod meta_properties;
pub mod protocol;
mod recovery;
mod store;
mod token;

pub use admission::{admit_key, admitted_key, end_admission};
pub use ca_connection::CaConnection;
pub use damaged_files::damaged_versions;
pub use error::AuthorityFileError;
pub use identity_files::IdentityFiles;
pub use join::{TokenJoinError, join_by_token};
pub use recovery::{KeystoreState, mirror_keystore, restore_stores};
pub use store::{
    NewAdministrator, certificate_hosts, create, read, renew_shared_certificate, write_client_files,
};
pub use token::issue_token;
