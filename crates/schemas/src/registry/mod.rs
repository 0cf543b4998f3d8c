//! The rules of a schema registry with Confluent's API, whose only state is the topic `_schemas`.
//!
//! [`Registry::replay`] alone changes the state. [`Registry::respond`] serves a request or hands it
//! on as a [`Change`], for which [`Registry::decide`] returns records. They may be appended only as
//! one batch at [`Registry::next_offset`].
//!
//! | File | Job |
//! | --- | --- |
//! | `state`, `version`, `sorted_list` | the state, whose clones share their memory |
//! | `replay` | applies records, and notes the damaged ones |
//! | `invariants` | what holds for the state, whatever the records are |
//! | `request`, `route`, `response`, `error` | the API, and its form in HTTP |
//! | `dispatch` | the entry points |
//! | `access`, `audit` | the ACLs that a subject needs, and the words for a change |
//! | `queries` | reads of subjects, versions and ids |
//! | `work`, `matching`, `compatibility` | parse, find and compare schemas within a budget |
//! | `register`, `delete`, `settings` | the changes |
//! | `config` | compatibility levels, modes and the other settings |
//! | `batch` | collects a change's records, and keeps ids from being used twice |
//! | `lookups` | finds the schemas with which records are decoded and encoded |
//! | `validation` | finds and parses the schemas with which a broker validates records |

mod access;
mod audit;
mod batch;
mod compatibility;
mod config;
mod delete;
mod dispatch;
mod error;
pub mod forwarding;
mod invariants;
mod lookups;
mod matching;
mod queries;
mod register;
mod replay;
mod request;
mod response;
mod route;
mod settings;
mod sorted_list;
mod state;
#[cfg(test)]
mod tests;
mod validation;
mod version;
mod work;

pub use crate::stored::document::Document;
pub use access::{Access, topic_of};
pub use batch::{Decision, IdEvidence, NewRecord};
pub use config::{CompatibilityLevel, Config, Mode};
pub use dispatch::{Freshness, Step};
pub use error::{Operation, Permission, RegistryError, code};
pub use lookups::LookupCache;
pub use request::{
    Change, Deleted, MAX_BODY_BYTES, MAX_SCHEMA_BYTES, Page, Query, Request, SchemaBody, TextForm,
    VersionId,
};
pub use response::{Response, SchemaView, SubjectVersion};
pub use route::HttpRequest;
pub use state::{ALL_CONTEXTS, RESERVED_SUBJECT, Registry};
pub use validation::PreparedSchema;
pub use version::{StoredSchema, Version};
pub use work::{TextMemo, Work};
