//! Admits new nodes below level 2 of `milena.version`, as release 0.2.0 does: the new node sends
//! the secret of its token and gets the CA with its key. The token is used up before that.
//!
//! | message | content |
//! | --- | --- |
//! | request | the 32 bytes of a [`JoinSecret`] |
//! | response | 0, a line `cluster.id=…`, and the CA in PEM; or 1 and the reason for the rejection |

use std::collections::BTreeMap;
use std::io;
use std::time::{SystemTime, UNIX_EPOCH};

use milena_auth::join_token::{InvalidSecret, JoinSecret};
use milena_auth::text;
use milena_cluster::trust::JoinRejection;
use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::private_file;
use parking_lot::Mutex;

use super::error::AuthorityFileError;
use super::meta_properties::{self, CLUSTER_ID, DIRECTORY_ID};
use super::store;

/// The protocol's name in the TLS handshake (ALPN).
pub const SHARED_JOIN_PROTOCOL: &[u8] = b"milena-join";
/// The first byte of a response with the CA.
pub(super) const GRANTED: u8 = 0;
const REJECTED: u8 = 1;

/// Held while the file of used tokens is read and replaced.
static USED_TOKENS: Mutex<()> = Mutex::new(());

/// Uses up the token with this secret. Returns the CA as the new node expects it.
///
/// # Errors
/// The reason for the rejection, for the new node's operator.
pub fn redeem_shared_token(files: &SecureFiles, secret: &JoinSecret) -> Result<String, String> {
    let failed = |error: AuthorityFileError| {
        error!(%error, "cannot admit a new node");
        "it cannot use its own files; see its log".to_owned()
    };
    let authority = store::read(files).map_err(failed)?;
    let cluster_id = meta_properties::value(files, CLUSTER_ID).map_err(failed)?;
    let directory_id = meta_properties::value(files, DIRECTORY_ID).map_err(failed)?;
    let now = SystemTime::now();
    secret.check(&authority, &directory_id, now).map_err(|invalid| match invalid {
        InvalidSecret::Expired => JoinRejection::Expired.to_string(),
        InvalidSecret::Unknown => {
            "the token is not from this node; create another one there with `milena cluster token`"
                .to_owned()
        }
    })?;
    if !mark_used(files, secret, now).map_err(failed)? {
        return Err(JoinRejection::Used.to_string());
    }
    Ok(format!("{CLUSTER_ID}={cluster_id}\n{}{}", authority.certificate_pem(), authority.key_pem()))
}

/// Encodes the outcome of [`redeem_shared_token`].
pub fn shared_join_response(outcome: &Result<String, String>) -> Vec<u8> {
    match outcome {
        Ok(text) => [&[GRANTED], text.as_bytes()].concat(),
        Err(reason) => [&[REJECTED], reason.as_bytes()].concat(),
    }
}

/// Durably records a token as used, until it expires. False if it was used before.
fn mark_used(
    files: &SecureFiles,
    secret: &JoinSecret,
    now: SystemTime,
) -> Result<bool, AuthorityFileError> {
    check_may_block("use a key file");
    let _exclusive = USED_TOKENS.lock();
    let path = files.directory().join("used-join-tokens");
    let lines = match text::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read.map_err(AuthorityFileError::at(&path))?,
    };
    let mut used: BTreeMap<u64, u64> = lines.lines().filter_map(parse_line).collect();
    let now = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    used.retain(|_, expires_at| *expires_at > now);
    if used.insert(u64::from_be_bytes(secret.id), secret.expires_at).is_some() {
        return Ok(false);
    }
    let lines: String = used.iter().map(|(id, at)| format!("{id:016x} {at}\n")).collect();
    private_file::replace(&path, &lines).map_err(AuthorityFileError::at(&path))?;
    Ok(true)
}

/// Reads the id and the expiry of a used token.
pub fn parse_line(line: &str) -> Option<(u64, u64)> {
    let (id, expires_at) = line.split_once(' ')?;
    Some((u64::from_str_radix(id, 16).ok()?, expires_at.parse().ok()?))
}
