//! The files with which a secure node starts: the CA, a certificate with the shared identity, and
//! the client properties of the administrator and of local commands.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;
use milena_auth::client_properties::ClientProperties;
use milena_auth::properties::write_entry;
use milena_client::admin::generated_password;
use milena_cluster::configs::broker_keys;
use milena_runtime::config::{ADMINISTRATOR, ClientCa, Config, HostPort, Secret, SecureFiles};
use milena_runtime::system::blocking_calls::{check_may_block, off_worker};
use milena_runtime::system::local_hosts::local_hosts;
use milena_runtime::system::private_file;

use super::error::AuthorityFileError;
use super::protocol::MAX_HOSTS;

/// The lifetime of a node's first certificate. The node renews it at startup.
pub(super) const FIRST_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Creates a CA, a certificate for this node, and the password of an administrator whom the
/// node adds as soon as it has metadata. The CA's key comes last: until it is there, the
/// node counts as not secure, and all of this can be repeated.
pub fn create(files: &SecureFiles) -> Result<(), AuthorityFileError> {
    let key = files.authority_key();
    let authority = Authority::create(SystemTime::now()).map_err(AuthorityFileError::at(&key))?;
    let password = generated_password().map_err(AuthorityFileError::at(&key))?;
    write(NewAdministrator::place(files), &password)?;
    install(files, &authority)
}

/// Writes the files of a CA, the key last.
fn install(files: &SecureFiles, authority: &Authority) -> Result<(), AuthorityFileError> {
    certify_node(files, authority, &local_hosts(), FIRST_LIFETIME)?;
    write(files.authority_certificate(), &authority.certificate_pem())?;
    write(files.authority_key(), &authority.key_pem())
}

/// Reads the CA of this node's cluster, at level 0 of `milena.version`.
pub fn read(files: &SecureFiles) -> Result<Authority, AuthorityFileError> {
    let key = files.authority_key();
    let certificate = text(files.authority_certificate())?;
    Authority::read(&certificate, &text(key.clone())?).map_err(AuthorityFileError::at(&key))
}

/// The names under which clients reach this node, the configured ones first.
pub fn certificate_hosts(config: &Config) -> Vec<String> {
    let advertised = config.advertised_listeners.values().map(|endpoint| endpoint.host.clone());
    let listeners = config.listeners.iter().map(|listener| listener.host.clone());
    let mut hosts = Vec::new();
    for host in advertised.chain(listeners).chain(local_hosts()) {
        if hosts.len() < MAX_HOSTS && !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    hosts
}

/// Gives this node a new key and a certificate with the identity that all nodes share at level 0
/// of `milena.version`. A node that has its own identity keeps it.
///
/// # Errors
/// When a file cannot be read or written. The old certificate then stays in place.
pub fn renew_shared_certificate(
    config: &Config,
    files: &SecureFiles,
) -> Result<(), AuthorityFileError> {
    if files.has_own_identity() {
        return Ok(());
    }
    let lifetime = config.get(broker_keys::MILENA_CERTIFICATE_LIFETIME_MS);
    certify_node(files, &read(files)?, &certificate_hosts(config), lifetime)
}

pub(super) fn certify_node(
    files: &SecureFiles,
    authority: &Authority,
    hosts: &[String],
    lifetime: Duration,
) -> Result<(), AuthorityFileError> {
    let path = files.node_certificate();
    let made = authority.certify_node(hosts, SystemTime::now(), lifetime);
    write(path.clone(), &made.map_err(AuthorityFileError::at(&path))?)
}

/// The administrator of a new cluster, kept until the user exists in the metadata.
pub struct NewAdministrator {
    /// The generated password.
    pub password: Secret<String>,
}

impl fmt::Debug for NewAdministrator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NewAdministrator")
    }
}

impl NewAdministrator {
    fn place(files: &SecureFiles) -> PathBuf {
        files.directory().join("new-administrator")
    }

    /// Returns the administrator that this node has yet to add to the metadata, if any.
    pub fn find(files: &SecureFiles) -> Option<Self> {
        check_may_block("use a key file");
        let password = milena_auth::text::read(Self::place(files)).ok()?;
        Some(Self { password: Secret::new(password) })
    }

    /// Records that the administrator has been added to the metadata.
    ///
    /// # Errors
    /// When the password file cannot be removed.
    pub fn is_added(files: &SecureFiles) -> Result<(), AuthorityFileError> {
        let path = Self::place(files);
        private_file::remove(&path).map_err(AuthorityFileError::at(&path))
    }
}

/// Writes the client properties for a new administrator, if any, and for local commands, which
/// authenticate with the node's certificate.
pub fn write_client_files(
    files: &SecureFiles,
    clients: &HostPort,
    nodes: &HostPort,
    client_ca: ClientCa,
) -> Result<(), AuthorityFileError> {
    let is_cluster_ca = client_ca == ClientCa::Cluster;
    let authorities = match client_ca {
        ClientCa::Cluster => Some(text(files.authority_certificate())?),
        ClientCa::Root(pem) => Some(pem),
        ClientCa::System => None,
    };
    if let Some(new) = NewAdministrator::find(files) {
        let properties = ClientProperties {
            bootstrap: clients.to_string(),
            mechanism: "SCRAM-SHA-256".to_owned(),
            user: ADMINISTRATOR.to_owned(),
            password: new.password.reveal().clone(),
            authorities: authorities.clone(),
            is_encrypted: true,
        };
        write(files.administrator(), &properties.to_string())?;
    }
    let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
    let mut local = format!(
        "# Written at each start. `milena` commands on this machine authenticate with this file.\n\
         bootstrap.servers={nodes}\n\
         clients.bootstrap.servers={clients}\n\
         security.protocol=SSL\n\
         ssl.keystore.type=PEM\n\
         ssl.keystore.location={}\n\
         ssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n\
         ssl.endpoint.identification.algorithm=\n",
        absolute(files.node_certificate()).display(),
        absolute(files.authority_certificate()).display(),
    );
    if !is_cluster_ca {
        let pem = authorities.unwrap_or_default();
        // Writing to a String cannot fail.
        let _ = write_entry(&mut local, "clients.ssl.truststore.certificates", &pem);
    }
    write(files.local_client(), &local)
}

fn write(path: PathBuf, text: &str) -> Result<(), AuthorityFileError> {
    private_file::replace(&path, text).map_err(AuthorityFileError::at(&path))
}

fn text(path: PathBuf) -> Result<String, AuthorityFileError> {
    off_worker(|| milena_auth::text::read(&path)).map_err(AuthorityFileError::at(&path))
}
