//! The files of a node that has its own identity: the trusted CAs, its key and certificate, and on
//! voters the keys of the CAs. Each is replaced atomically, in an order that survives a crash.

use std::io;
use std::path::Path;

use milena_auth::authority::{Authority, has_only_ca_keys};
use milena_auth::node_certificate::{NodeCertificate, NodeKey};
use milena_auth::rustls::ClientConfig;
use milena_auth::tls::{CertificateStore, Identity, PinnedCa, pinned_client_config};
use milena_auth::{properties, text};
use milena_cluster::trust::{CaCertificate, CaState};
use milena_runtime::config::SecureFiles;
use milena_runtime::system::blocking_calls::{check_may_block, off_worker};
use milena_runtime::system::private_file;
use parking_lot::Mutex;

use super::damaged_files::set_aside;
use super::error::AuthorityFileError;
use super::protocol::CA_PROTOCOL;

/// Keeps an older CA state from overwriting a newer one.
static ADOPTING: Mutex<()> = Mutex::new(());

#[derive(Clone, Copy, Debug)]
pub struct IdentityFiles<'a>(pub &'a SecureFiles);

impl IdentityFiles<'_> {
    /// The trusted CAs; `None` while the nodes share one identity.
    pub fn ca_state(self) -> Result<Option<CaState>, AuthorityFileError> {
        let path = self.0.ca_state();
        let state = read_optional(&path)?.map(|text| serde_json::from_str(&text));
        let advise = |error: serde_json::Error| {
            format!("{error}; delete the file, and the node restores it from the metadata")
        };
        state.transpose().map_err(advise).map_err(AuthorityFileError::at(&path))
    }

    /// Stores a committed CA state unless the one on disk is as new. Returns the newer one.
    pub fn adopt(self, state: &CaState) -> Result<CaState, AuthorityFileError> {
        check_may_block("use a key file");
        let _adopting = ADOPTING.lock();
        if let Some(stored) = self.ca_state()?.filter(|it| it.revision >= state.revision) {
            return Ok(stored);
        }
        if !self.0.token_secret_file().exists() {
            // It is derived from the CA's key, which is about to be deleted or replaced.
            self.store_token_secret(&self.0.token_secret())?;
        }
        let truststore = state.truststore();
        if read_optional(&self.0.authority_certificate())?.as_ref() != Some(&truststore) {
            self.update_administrator(&truststore)?;
            write(&self.0.authority_certificate(), &truststore)?;
        }
        let path = self.0.ca_state();
        write(&path, &serde_json::to_string(state).map_err(AuthorityFileError::at(&path))?)?;
        Ok(state.clone())
    }

    /// Rewrites `authority.pem` if it lacks a trusted CA. Returns whether it did.
    pub fn restore_truststore(self) -> Result<bool, AuthorityFileError> {
        let _adopting = ADOPTING.lock();
        let Some(state) = self.ca_state()? else { return Ok(false) };
        let path = self.0.authority_certificate();
        let stored = read_or_empty(&path)?;
        let is_lost = state.trusted().any(|ca| !stored.contains(ca.certificate.trim()));
        if is_lost {
            write(&path, &state.truststore())?;
            warn!(file = %path.display(), "restored a lost or damaged file");
        }
        Ok(is_lost)
    }

    /// Replaces the CAs in `admin.properties`, if the file is still there and lists them.
    fn update_administrator(self, truststore: &str) -> Result<(), AuthorityFileError> {
        const KEY: &str = "ssl.truststore.certificates";
        let path = self.0.administrator();
        let Ok(Some(mut file)) = read_optional(&path) else { return Ok(()) };
        let entries = properties::parse(file.as_bytes()).unwrap_or_default();
        let previous = read_optional(&self.0.authority_certificate())?.unwrap_or_default();
        // Another value is the operator's: clients may be served with another certificate.
        let old = entries.iter().find(|it| it.key == KEY && it.value.trim() == previous.trim());
        let Some(old) = old else { return Ok(()) };
        let entry = |value: &str| {
            let mut entry = String::new();
            // Writing to a string cannot fail.
            let _ = properties::write_entry(&mut entry, KEY, value.trim_end());
            entry
        };
        file = file.replace(&entry(&old.value), &entry(truststore));
        write(&path, &file)
    }

    /// Stores the default of `delegation.token.secret.key`. An empty one, which comes from a node
    /// that has lost it, replaces nothing.
    pub fn store_token_secret(self, secret: &str) -> Result<(), AuthorityFileError> {
        if secret.is_empty() { Ok(()) } else { write(&self.0.token_secret_file(), secret) }
    }

    /// This CA with its key, if the node has it.
    pub fn authority(self, ca: &CaCertificate) -> Option<Authority> {
        Authority::read(&ca.certificate, &off_worker(|| text::read(self.0.authority_key())).ok()?)
            .ok()
    }

    /// The keys of trusted CAs that this node has, in PEM.
    pub fn ca_keys(self, state: &CaState) -> String {
        state.trusted().filter_map(|ca| self.authority(ca)).map(|ca| ca.key_pem()).collect()
    }

    /// Keeps the keys of the trusted CAs among the stored and the `received` ones, and no others.
    pub fn retain_ca_keys(self, state: &CaState, received: &str) -> Result<(), AuthorityFileError> {
        let stored = match read_optional(&self.0.authority_key()) {
            // A damaged file is replaced once another voter has sent the keys.
            Err(_) if !received.is_empty() => None,
            stored => stored?,
        };
        let all = format!("{received}{}", stored.as_deref().unwrap_or_default());
        let found = state.trusted().filter_map(|ca| Authority::read(&ca.certificate, &all).ok());
        match found.map(|ca| ca.key_pem()).collect::<String>() {
            keys if stored.as_ref() == Some(&keys) => Ok(()),
            keys => self.replace_ca_keys(&keys),
        }
    }

    /// Stores the key of a CA that is not trusted yet.
    pub fn add_ca_key(self, state: &CaState, new: &Authority) -> Result<(), AuthorityFileError> {
        self.replace_ca_keys(&(new.key_pem() + &self.ca_keys(state)))
    }

    /// Deletes the keys of all CAs. A damaged file is set aside instead.
    pub fn delete_ca_keys(self) -> Result<(), AuthorityFileError> {
        self.replace_ca_keys("")
    }

    /// Whether `authority.key` exists, and cannot be read or has anything but valid keys.
    pub fn is_ca_key_damaged(self) -> bool {
        let stored = read_optional(&self.0.authority_key());
        !stored.is_ok_and(|text| text.is_none_or(|text| has_only_ca_keys(&text)))
    }

    /// A damaged file may hold the only copy of a key, which an operator may be able to repair.
    fn replace_ca_keys(self, keys: &str) -> Result<(), AuthorityFileError> {
        let path = self.0.authority_key();
        if self.is_ca_key_damaged() {
            set_aside(&path)?;
        }
        if keys.is_empty() { remove(&path) } else { write(&path, keys) }
    }

    /// This node's key and certificate.
    pub fn identity(self) -> Result<(NodeKey, NodeCertificate), AuthorityFileError> {
        let path = self.0.node_certificate();
        let text = off_worker(|| text::read(&path)).map_err(AuthorityFileError::at(&path))?;
        let identity = NodeKey::from_pem(&text).zip(NodeCertificate::from_pem(&text));
        identity
            .ok_or("it has no key and certificate of a node")
            .map_err(AuthorityFileError::at(&path))
    }

    /// The key for which this node requests its next certificate. It is stored before the request,
    /// so that the node has it if the cluster registers it and the response is lost.
    pub fn next_key(self) -> Result<NodeKey, AuthorityFileError> {
        let path = self.0.next_node_key();
        if let Some(key) = read_optional(&path)?.and_then(|text| NodeKey::from_pem(&text)) {
            return Ok(key);
        }
        let key = NodeKey::generate().ok_or("the system provides no random bytes");
        let key = key.map_err(AuthorityFileError::at(&path))?;
        write(&path, &key.to_pem())?;
        Ok(key)
    }

    /// Deletes [`Self::next_key`] if it is this key, which is now in use.
    pub fn forget_next_key(self, in_use: &NodeKey) -> Result<(), AuthorityFileError> {
        let path = self.0.next_node_key();
        if read_optional(&path)? == Some(in_use.to_pem()) { remove(&path) } else { Ok(()) }
    }

    /// Replaces this node's key and certificate.
    ///
    /// # Errors
    /// When the certificate is for another key, or the file cannot be written.
    pub fn install(self, key: &NodeKey, chain: &str) -> Result<(), AuthorityFileError> {
        let path = self.0.node_certificate();
        if NodeCertificate::from_pem(chain).is_none_or(|it| it.key != key.fingerprint()) {
            return Err(AuthorityFileError::at(&path)("the new certificate is for another key"));
        }
        let keystore = key.to_pem() + chain;
        // First, so that the backup never has a key that was replaced.
        write(&self.0.node_backup(), &keystore)?;
        write(&path, &keystore)
    }

    /// Records whether the cluster rejects this node's certificate, so that `--join` with a token
    /// gets a new one.
    pub fn set_revoked(self, is_revoked: bool) -> Result<(), AuthorityFileError> {
        let path = self.0.revocation_notice();
        match (is_revoked, off_worker(|| path.exists())) {
            (true, false) => {
                remove(&self.0.next_node_key())?;
                write(
                    &path,
                    "The cluster rejects this node's certificate. Join with a new token.\n",
                )
            }
            (false, true) => remove(&path),
            _ => Ok(()),
        }
    }

    /// The TLS configuration with which this node calls the CA service of another one.
    pub fn client_tls(self) -> Result<ClientConfig, AuthorityFileError> {
        check_may_block("use a key file");
        let path = self.0.authority_certificate();
        let trusted =
            milena_auth::text::read_bytes(&path).map_err(AuthorityFileError::at(&path))?;
        let trusted = CertificateStore::read(&trusted).map_err(AuthorityFileError::at(&path))?;
        let path = self.0.node_certificate();
        let own = milena_auth::text::read_bytes(&path).map_err(AuthorityFileError::at(&path))?;
        let own = Identity::read(&own, &own).map_err(AuthorityFileError::at(&path))?;
        let tls = pinned_client_config(PinnedCa::Certificates(trusted.0), Some(own));
        let mut tls = tls.map_err(AuthorityFileError::at(&path))?;
        tls.alpn_protocols = vec![CA_PROTOCOL.to_vec()];
        Ok(tls)
    }
}

fn read_optional(path: &Path) -> Result<Option<String>, AuthorityFileError> {
    match off_worker(|| text::read(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(AuthorityFileError::at(path)),
    }
}

/// The content of a file; empty if it is missing or not text.
pub(super) fn read_or_empty(path: &Path) -> Result<String, AuthorityFileError> {
    match off_worker(|| text::read(path)) {
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) =>
        {
            Ok(String::new())
        }
        read => read.map_err(AuthorityFileError::at(path)),
    }
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), AuthorityFileError> {
    private_file::replace(path, text).map_err(AuthorityFileError::at(path))
}

pub(super) fn remove(path: &Path) -> Result<(), AuthorityFileError> {
    private_file::remove(path).map_err(AuthorityFileError::at(path))
}
