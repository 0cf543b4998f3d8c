//! A key and certificate that can be replaced while a node runs. New connections use the new ones.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use arc_swap::{ArcSwap, ArcSwapOption};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::error::{ReloadError, TlsError};
use super::live_truststore::LiveTruststore;
use super::renewal::{AllowedChanges, check_authority, check_renewal};
use super::signing::certified_key;
use super::stores::{CertificateStore, Identity, StorePasswords};
use super::validity::Validity;
use crate::fingerprint::Fingerprint;
use crate::text;

/// The key and certificate with which a node serves clients, or connects to servers.
#[derive(Debug)]
pub struct LiveIdentity {
    current: ArcSwap<CurrentIdentity>,
    file: Option<KeyStoreFile>,
    /// The hash of the file when it was last in use. Decrypting it again can take a second.
    loaded: ArcSwapOption<Fingerprint>,
    truststore: Option<Arc<LiveTruststore>>,
    retired_at: ArcSwapOption<Instant>,
}

/// The file of a keystore, and its passwords.
#[derive(Clone)]
pub struct KeyStoreFile {
    pub path: PathBuf,
    /// `ssl.keystore.password`.
    pub store_password: Option<String>,
    /// `ssl.key.password`.
    pub key_password: Option<String>,
    /// The truststore of this node, if it has one.
    pub trusted: Option<CertificateStore>,
}

impl fmt::Debug for KeyStoreFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyStoreFile").field("path", &self.path).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct CurrentIdentity {
    identity: Identity,
    certified: Arc<CertifiedKey>,
}

impl CurrentIdentity {
    fn new(identity: Identity) -> Result<Self, TlsError> {
        let certified = Arc::new(certified_key(&identity)?);
        Ok(Self { identity, certified })
    }
}

impl LiveIdentity {
    /// Starts with this key and certificate. `file` is the keystore from which they come.
    pub fn new(identity: Identity, file: Option<KeyStoreFile>) -> Result<Arc<Self>, TlsError> {
        Self::with_truststore(identity, file, None)
    }

    /// Like [`Self::new`]. A renewed certificate is checked against the current state of
    /// `truststore` instead of [`KeyStoreFile::trusted`].
    ///
    /// # Errors
    /// When key and certificate do not match.
    pub fn with_truststore(
        identity: Identity,
        file: Option<KeyStoreFile>,
        truststore: Option<Arc<LiveTruststore>>,
    ) -> Result<Arc<Self>, TlsError> {
        let current = ArcSwap::from_pointee(CurrentIdentity::new(identity)?);
        let (loaded, retired_at) = (ArcSwapOption::empty(), ArcSwapOption::empty());
        Ok(Arc::new(Self { current, file, loaded, truststore, retired_at }))
    }

    /// The file of the keystore; `None` if the settings have key and certificate themselves.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_ref().map(|file| &*file.path)
    }

    /// Returns the validity period of the current certificate; `None` if it is malformed.
    pub fn validity(&self) -> Option<Validity> {
        Validity::of_chain(&self.current.load().identity.chain)
    }

    /// Tells clients to replace the connections that they have opened until now, because servers
    /// will soon reject the key that these use.
    pub fn retire_connections(&self) {
        self.retired_at.store(Some(Arc::new(Instant::now())));
    }

    /// When [`Self::retire_connections`] was last called.
    pub fn retired_at(&self) -> Option<Instant> {
        self.retired_at.load().as_deref().copied()
    }

    /// Reads the keystore again, and uses its key and certificate for new connections. True if
    /// they have changed.
    ///
    /// # Errors
    /// When the file cannot be read, its key and certificate do not match, or the change is
    /// not allowed. The old ones then remain.
    pub fn reload(&self, allowed: AllowedChanges) -> Result<bool, ReloadError> {
        let Some(file) = &self.file else { return Ok(false) };
        let failed = |reason: &dyn fmt::Display| ReloadError::new(&file.path, reason);
        let bytes = text::read_bytes(&file.path).map_err(|error| failed(&error))?;
        let hash = Some(Arc::new(Fingerprint::of(&bytes)));
        if *self.loaded.load() == hash {
            return Ok(false);
        }
        let passwords = StorePasswords {
            store: file.store_password.as_deref(),
            key: file.key_password.as_deref(),
        };
        let identity = Identity::open(&bytes, &bytes, passwords).map_err(|error| failed(&error))?;
        let current = self.current.load();
        if identity.chain == current.identity.chain {
            self.loaded.store(hash);
            return Ok(false);
        }
        check_renewal(&current.identity, &identity, allowed).map_err(|error| failed(&error))?;
        let live = self.truststore.as_ref().map(|truststore| truststore.current());
        if let Some(trusted) =
            live.as_ref().map(|live| live.certificates()).or(file.trusted.as_ref())
        {
            let checked = check_authority(&current.identity, &identity, trusted);
            checked.map_err(|error| failed(&error))?;
        }
        let changed = CurrentIdentity::new(identity).map_err(|error| failed(&error))?;
        self.current.store(Arc::new(changed));
        self.loaded.store(hash);
        Ok(true)
    }
}

impl ResolvesServerCert for LiveIdentity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.load().certified.clone())
    }
}

impl ResolvesClientCert for LiveIdentity {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let certified = self.current.load().certified.clone();
        certified.key.choose_scheme(schemes).is_some().then_some(certified)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::authority::Authority;

    fn key_store(path: &Path, trusted: Option<CertificateStore>) -> KeyStoreFile {
        KeyStoreFile { path: path.into(), store_password: None, key_password: None, trusted }
    }

    /// Nodes must keep reaching each other when the files get certificates from a CA that they do
    /// not trust yet.
    #[test]
    fn a_certificate_of_an_unknown_authority_is_not_used() {
        let now = SystemTime::now();
        let authorities = [Authority::create(now).unwrap(), Authority::create(now).unwrap()];
        let file = tempfile::NamedTempFile::new().unwrap();
        let hosts = ["a.example".to_owned()];
        let write = |authority: &Authority| {
            let pem = authority.certify_node(&hosts, now, Duration::from_secs(3600)).unwrap();
            std::fs::write(file.path(), &pem).unwrap();
            Identity::read(pem.as_bytes(), pem.as_bytes()).unwrap()
        };
        let reload = |trusted: &str| {
            let trusted = CertificateStore::read(trusted.as_bytes()).unwrap();
            let first = write(&authorities[0]);
            let live = LiveIdentity::new(first, Some(key_store(file.path(), Some(trusted))));
            write(&authorities[1]);
            live.unwrap().reload(AllowedChanges::default())
        };
        let [old, new] = authorities.each_ref().map(Authority::certificate_pem);
        assert!(reload(&old).unwrap_err().to_string().contains("ssl.truststore.location"));
        assert_eq!(reload(&format!("{old}{new}")), Ok(true));
    }

    /// A renewed certificate needs no restart, and a broken file does not take a listener down.
    #[test]
    fn a_changed_file_is_read_again() {
        let now = SystemTime::now();
        let authority = Authority::create(now).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.pem");
        let write = |host: &str| {
            let hosts = [host.to_owned()];
            let pem = authority.certify_node(&hosts, now, Duration::from_secs(3600)).unwrap();
            std::fs::write(&path, &pem).unwrap();
            Identity::read(pem.as_bytes(), pem.as_bytes()).unwrap()
        };
        let first = write("a.example");
        let live = LiveIdentity::new(first, Some(key_store(&path, None))).unwrap();
        let strict = AllowedChanges::default();
        assert_eq!(live.reload(strict), Ok(false));
        let second = write("a.example");
        assert_eq!(live.reload(strict), Ok(true));
        assert_eq!(live.current.load().certified.cert, second.chain);
        write("b.example");
        assert!(live.reload(strict).unwrap_err().to_string().contains("a.example"));
        std::fs::write(&path, "half a file").unwrap();
        assert!(live.reload(strict).is_err());
        assert_eq!(live.current.load().certified.cert, second.chain);
    }
}
