//! Brings back a lost or damaged `node.pem`: from `node.backup`, or else with a new key that a
//! voter certifies itself and that the other voters have to admit.

use std::time::{Duration, SystemTime};

use milena_auth::authority::RequestedKey;
use milena_auth::node_certificate::{NodeCertificate, NodeKey};
use milena_auth::tls::Identity;
use milena_cluster::trust::CaState;
use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking_calls::check_may_block;
use milena_runtime::system::local_hosts::local_hosts;

use super::admission::admit_key;
use super::damaged_files::set_aside;
use super::error::AuthorityFileError;
use super::identity_files::{IdentityFiles, read_or_empty, write};
use super::{meta_properties, store};

/// The lifetime of a certificate that a voter issues to itself. It may wait long for its admission.
const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

/// The certificate in a keystore, if it belongs to the key and the next certificate has signed it.
fn verified_certificate(keystore: &str) -> Option<NodeCertificate> {
    Identity::read(keystore.as_bytes(), keystore.as_bytes()).ok()?;
    let (key, certificate) =
        NodeKey::from_pem(keystore).zip(NodeCertificate::from_pem(keystore))?;
    let (_, issuer) = keystore.split_once("-----END CERTIFICATE-----\n")?;
    (certificate.key == key.fingerprint() && certificate.is_signed_by(issuer))
        .then_some(certificate)
}

/// The state of `node.pem` after [`mirror_keystore`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeystoreState {
    Intact,
    /// It was restored from its backup.
    Restored,
    /// Both files are missing or damaged.
    Lost,
}

/// Keeps `node.backup` equal to an intact `node.pem`, and restores any other `node.pem` from it.
pub fn mirror_keystore(files: &SecureFiles) -> Result<KeystoreState, AuthorityFileError> {
    let path = files.node_certificate();
    let (keystore, backup) = (read_or_empty(&path)?, read_or_empty(&files.node_backup())?);
    if let Some(certificate) = verified_certificate(&keystore) {
        // The shared identity is reissued at each start.
        if certificate.node_id.is_some() && backup != keystore {
            write(&files.node_backup(), &keystore)?;
        }
        return Ok(KeystoreState::Intact);
    }
    if verified_certificate(&backup).is_none() {
        return Ok(KeystoreState::Lost);
    }
    write(&path, &backup)?;
    warn!(file = %path.display(), "restored a lost or damaged file");
    Ok(KeystoreState::Restored)
}

/// Restores the truststore and the keystore of a node that cannot start. Returns whether a file has
/// changed.
///
/// # Errors
/// When a file cannot be read or written, or the node needs a join token.
pub fn restore_stores(files: &SecureFiles) -> Result<bool, AuthorityFileError> {
    let has_new_truststore = IdentityFiles(files).restore_truststore()?;
    match (mirror_keystore(files)?, IdentityFiles(files).ca_state()?) {
        (KeystoreState::Intact, _) => return Ok(has_new_truststore),
        (KeystoreState::Restored, _) => {}
        (KeystoreState::Lost, Some(ca)) => certify_own_key(files, &ca)?,
        (KeystoreState::Lost, None) => {
            store::certify_node(
                files,
                &store::read(files)?,
                &local_hosts(),
                store::FIRST_LIFETIME,
            )?;
        }
    }
    Ok(true)
}

fn certify_own_key(secure: &SecureFiles, ca: &CaState) -> Result<(), AuthorityFileError> {
    check_may_block("use a key file");
    let (files, path) = (IdentityFiles(secure), secure.node_certificate());
    let failed = |why: &str| AuthorityFileError::at(&path)(why.to_owned());
    let mut candidates = [ca.signer()].into_iter().chain(ca.trusted());
    let (issuer, authority) =
        candidates.find_map(|it| Some((it, files.authority(it)?))).ok_or_else(|| {
            failed(
                "it is lost or damaged, and so is node.backup; start this node with --join and a \
                 new token of `milena cluster token`. If the quorum needs this voter, copy \
                 authority.key from another voter instead",
            )
        })?;
    let node = meta_properties::value(secure, "node.id")?.parse();
    let node: i32 = node.map_err(|_| failed("meta.properties has no valid node.id"))?;
    let key = NodeKey::generate().ok_or_else(|| failed("the system provides no random bytes"))?;
    let requested = key.signing_request().and_then(|it| RequestedKey::from_request(&it));
    let requested = requested.ok_or_else(|| failed("the system provides no random bytes"))?;
    let leaf =
        authority.certify_key((node, &requested), &local_hosts(), SystemTime::now(), LIFETIME);
    let chain = leaf.map_err(AuthorityFileError::at(&path))? + &issuer.chain.concat();
    if path.exists() {
        set_aside(&path)?;
    }
    // Until the key is registered, a join token replaces it.
    files.set_revoked(true)?;
    admit_key(secure, node, &key.fingerprint().to_hex())?;
    files.install(&key, &chain)
}
