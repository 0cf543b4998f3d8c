//! Creates the tokens with which other nodes join.

use std::time::{Duration, SystemTime};

use milena_auth::authority::ca_key_fingerprint;
use milena_auth::join_token::{JoinSecret, JoinToken, MAX_LIFETIME};
use milena_runtime::config::{HostPort, SecureFiles, parse_properties};
use milena_runtime::system::blocking_calls::check_may_block;

use super::error::AuthorityFileError;
use super::identity_files::IdentityFiles;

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
    /// A token would hand out the identity that all nodes share.
    #[error(
        "the nodes do not have their own identities yet, so no node can join; if this one has just \
         started, try again; otherwise first run `milena cluster features upgrade --all`, which \
         cannot be undone"
    )]
    SharedIdentity,
    /// The lifetime exceeds [`MAX_LIFETIME`].
    #[error(
        "a join token may be valid for at most 7 days, because anyone who has it can become a \
         node; create it shortly before the machine joins"
    )]
    TooLong,
    #[error(transparent)]
    File(#[from] AuthorityFileError),
}

/// Creates a token that leads to the node whose files these are: at the address that the node has
/// recorded, or at `address`. It is valid once the cluster has stored its hash.
pub fn issue_token(
    files: &SecureFiles,
    address: Option<HostPort>,
    lifetime: Duration,
) -> Result<JoinToken, TokenError> {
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
    let state = IdentityFiles(files).ca_state()?.ok_or(TokenError::SharedIdentity)?;
    // During a rotation the chains of all nodes lead to the older CA.
    let pin = ca_key_fingerprint(&state.oldest().certificate).ok_or("it is malformed");
    let authority = pin.map_err(AuthorityFileError::at(&files.ca_state()))?;
    let secret = JoinSecret::random(SystemTime::now(), lifetime);
    Ok(JoinToken {
        address,
        authority,
        secret: secret.map_err(AuthorityFileError::at(files.directory()))?,
    })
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
