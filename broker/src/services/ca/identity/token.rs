//! Creates the tokens with which other nodes join.

use std::time::{Duration, SystemTime};

use milena_auth::authority::ca_key_fingerprint;
use milena_auth::join_token::{JoinSecret, JoinToken, MAX_LIFETIME};
use milena_runtime::config::{HostPort, SecureFiles, parse_properties};
use milena_runtime::system::blocking_calls::check_may_block;

use super::error::AuthorityFileError;
use super::identity_files::IdentityFiles;
use super::meta_properties::{self, DIRECTORY_ID};
use super::store;

/// Why a token could not be issued.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The node is not secure, or has never run.
    #[error(
        "no node with its own CA has run in {}; run this command on the machine of a node that \
         was started with `milena serve --secure`, as the same user, and name its data directory \
         with --log-dir",
        .0.directory().display()
    )]
    NotSecure(SecureFiles),
    /// The lifetime exceeds [`MAX_LIFETIME`].
    #[error(
        "a join token may be valid for at most 7 days, because anyone who has it can become a \
         node; create it shortly before the machine joins"
    )]
    TooLong,
    #[error(transparent)]
    File(#[from] AuthorityFileError),
}

#[derive(Debug)]
pub struct IssuedToken {
    pub token: JoinToken,
    /// Whether it is valid only once the cluster has stored its hash. That is so from level 2 of
    /// `milena.version`.
    pub needs_registration: bool,
}

/// Creates a token that leads to the node whose files these are: at the address that the node has
/// recorded, or at `address`.
pub fn issue_token(
    files: &SecureFiles,
    address: Option<HostPort>,
    lifetime: Duration,
) -> Result<IssuedToken, TokenError> {
    check_may_block("use a key file");
    if lifetime > MAX_LIFETIME {
        return Err(TokenError::TooLong);
    }
    if !files.local_client().exists() {
        return Err(TokenError::NotSecure(files.clone()));
    }
    let address = match address {
        Some(address) => address.to_string(),
        None => recorded_address(files)?,
    };
    let now = SystemTime::now();
    let state = IdentityFiles(files).ca_state()?;
    let (authority, secret) = match &state {
        // During a rotation the chains of all nodes lead to the older CA.
        Some(state) => {
            let pin = ca_key_fingerprint(&state.oldest().certificate).ok_or("it is malformed");
            (
                pin.map_err(AuthorityFileError::at(&files.ca_state()))?,
                JoinSecret::random(now, lifetime),
            )
        }
        None => {
            let ca = store::read(files)?;
            let directory_id = meta_properties::value(files, DIRECTORY_ID)?;
            (ca.fingerprint(), JoinSecret::new(&ca, &directory_id, now, lifetime))
        }
    };
    let secret = secret.map_err(AuthorityFileError::at(files.directory()))?;
    let token = JoinToken { address, authority, secret };
    Ok(IssuedToken { token, needs_registration: state.is_some() })
}

/// Where other nodes reach the node.
fn recorded_address(files: &SecureFiles) -> Result<String, AuthorityFileError> {
    check_may_block("use a key file");
    let path = files.local_client();
    let bytes = milena_auth::text::read_bytes(&path).map_err(AuthorityFileError::at(&path))?;
    let entries = parse_properties(&bytes).map_err(AuthorityFileError::at(&path))?;
    let address = entries.into_iter().find(|entry| entry.key == "bootstrap.servers");
    let address =
        address.ok_or("it has no bootstrap.servers").map_err(AuthorityFileError::at(&path));
    Ok(address?.value)
}
