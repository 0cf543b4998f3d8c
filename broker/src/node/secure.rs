//! Startup of a node that uses the built-in CA: the steps before its configuration is read, and
//! those once it has its ports and the metadata.

use std::sync::Arc;
use std::time::Instant;

use milena_auth::authority::NODE_PRINCIPAL;
use milena_auth::jaas::JaasConfig;
use milena_auth::join_token::JoinToken;
use milena_auth::sasl::scram::{ScramCredential, ScramMechanism};
use milena_auth::{properties, sasl};
use milena_protocol::api::Request;
use milena_protocol::api::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsUpsertion,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message::Message;
use milena_runtime::config::{
    ADMINISTRATOR, CLIENT_LISTENER, Config, ConfigError, ConfigSources, HostPort, NODE_LISTENER,
    SecureFiles,
};
use milena_runtime::request::{ConnectionPeer, ListenerScope, RequestContext};
use milena_runtime::security::Principal;
use milena_runtime::security::sasl::scram_credential;
use milena_runtime::system::blocking_calls::{check_may_block, off_worker};
use milena_runtime::system::private_file;

use super::startup_banner::LoginOptions;
use crate::broker::Broker;
use crate::controller::has_several_voters;
use crate::handlers::alter_user_scram_credentials;
use crate::membership::BootstrapRecord;
use crate::network::advertised_address::advertised_address;
use crate::network::listener::BoundListener;
use crate::services::ca::identity::{
    self, AuthorityFileError, IdentityFiles, KeystoreState, NewAdministrator, TokenJoinError,
};

/// The SCRAM iteration count for the administrator's password.
const ITERATIONS: u32 = 8192;

/// Why a node cannot be made secure.
#[derive(Debug, thiserror::Error)]
pub enum SecureError {
    /// The settings do not allow it.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The node belongs to a cluster of several nodes that does not use the built-in CA.
    #[error(
        "--secure is for the first node of a cluster, and {} belongs to one that already has other \
         nodes; set log.dirs to an empty directory, or secure the running cluster node by node \
         with Kafka's settings (docs/secure/security.md)",
        .0.directory().display()
    )]
    HasOpenCluster(SecureFiles),
    /// It should join a secure cluster, but was given no token.
    #[error(
        "a node joins a secure cluster with a token: `milena cluster token` on one of its nodes \
         prints it, then run `milena serve --join TOKEN` here"
    )]
    WithoutToken,
    #[error(transparent)]
    File(#[from] AuthorityFileError),
    /// It could not fetch the cluster's CA.
    #[error("{0}")]
    Join(TokenJoinError),
}

/// Creates the files of a secure node, unless they exist. [`Config::load`] then finds them.
pub fn make_secure(sources: &ConfigSources) -> Result<(), SecureError> {
    let files = Config::secure_files(sources)?;
    if files.exist() {
        return Ok(());
    }
    // A file that cannot be read is reported when the node joins.
    let has_joined = matches!(BootstrapRecord::read(files.directory()), Ok(Some(_)));
    if !files.await_another_authority() && (has_joined || has_several_voters(files.directory())) {
        return Err(SecureError::HasOpenCluster(files));
    }
    Ok(identity::create(&files)?)
}

/// Checks that a node which should join a secure cluster has its files. With a different CA it
/// would bootstrap a separate cluster.
pub fn check_secure(sources: &ConfigSources) -> Result<(), SecureError> {
    if Config::secure_files(sources)?.exist() { Ok(()) } else { Err(SecureError::WithoutToken) }
}

/// Gets the files of a secure node from the cluster of a token, unless it has them.
pub fn make_secure_by_token(sources: &ConfigSources, token: &JoinToken) -> Result<(), SecureError> {
    check_may_block("use a key file");
    let files = Config::secure_files(sources)?;
    let node_id = Config::configured_node_id(sources);
    IdentityFiles(&files).restore_truststore()?;
    // The token comes first: deleting node.pem is how an operator requests a new identity.
    let Err(error) = identity::join_by_token(&files, token, node_id) else { return Ok(()) };
    if matches!(error, TokenJoinError::Rejected { .. } | TokenJoinError::Unreachable { .. })
        && !files.revocation_notice().exists()
        && matches!(identity::mirror_keystore(&files), Ok(KeystoreState::Restored))
    {
        warn!(%error, "this node keeps its previous identity");
        return Ok(());
    }
    Err(SecureError::Join(error))
}

/// Restores the lost or damaged truststore and keystore of a secure node, without which
/// [`Config::load`] fails. Returns whether a file has changed.
pub fn restore_secure_files(sources: &ConfigSources) -> Result<bool, SecureError> {
    let files = Config::locate_secure_files(sources);
    Ok(files.exist() && identity::restore_stores(&files)?)
}

/// Returns the options with which local `milena` commands authenticate to a secure node. They find
/// its files in the default data directory automatically.
pub(super) fn login_options(config: &Config) -> Option<LoginOptions> {
    let files = config.secure.as_ref()?;
    let is_elsewhere =
        ["log.dirs", "log.dir", "metadata.log.dir"].iter().any(|key| config.setting(key).is_some());
    let (file, authority) = (files.local_client(), files.authority_certificate());
    let milena =
        if is_elsewhere { format!(" --command-config {}", file.display()) } else { String::new() };
    let mut curl = format!(" -u {ADMINISTRATOR}");
    if !config.has_http_keystore() {
        curl = format!("{curl} --cacert {}", authority.display());
    }
    Some(LoginOptions { milena, curl })
}

/// Returns a function that writes how clients and commands on this machine reach the node.
pub(super) fn address_writer(config: &Config, bound: &[BoundListener]) -> impl Fn() + use<> {
    let address = |name: &str| {
        let bound = bound.iter().find(|bound| *bound.name == *name);
        bound.map(|bound| advertised_address(config, bound))
    };
    let unknown = || HostPort { host: "localhost".to_owned(), port: 0 };
    let clients = address(CLIENT_LISTENER).unwrap_or_else(unknown);
    let nodes = address(NODE_LISTENER).unwrap_or_else(unknown);
    let config = config.clone();
    move || {
        if let Some(files) = &config.secure
            && let Err(error) =
                identity::write_client_files(files, &clients, &nodes, config.client_ca())
        {
            error!(%error, "commands on this machine cannot authenticate");
        }
    }
}

/// Adds the administrator of a new cluster to the metadata. An error is logged; the next start
/// tries again.
pub(super) async fn add_administrator(broker: &Arc<Broker>, files: &SecureFiles) {
    let Some(new) = NewAdministrator::find(files) else { return };
    for mechanism in ScramMechanism::ALL {
        if let Err(error) = set_password(broker, mechanism, new.password.reveal()).await {
            error!(%error, "cannot add the administrator; restart this node to retry");
            return;
        }
    }
    if let Err(error) = NewAdministrator::is_added(files) {
        warn!(%error, "the administrator is added again at the next start");
    }
}

/// Adds the SCRAM-SHA-512 credential that the administrator of an older release lacks, if this node
/// still has the client properties with the current password. It does so once, so that an operator
/// can remove the credential.
pub(super) async fn complete_administrator(broker: Arc<Broker>) {
    let Some(files) = &broker.config.secure else { return };
    let marker = files.directory().join("administrator-has-sha-512");
    let Ok(properties) = off_worker(|| milena_auth::text::read_bytes(files.administrator())) else {
        return;
    };
    if off_worker(|| marker.exists()) {
        return;
    }
    let credential =
        |mechanism| scram_credential(&broker.metadata.image(), mechanism, ADMINISTRATOR);
    let Some(known) = credential(ScramMechanism::Sha256) else { return };
    if credential(ScramMechanism::Sha512).is_none() {
        let is_current = |password: &String| {
            let (mechanism, salt) = (ScramMechanism::Sha256, &known.salt);
            let salted = mechanism.salted_password(password, salt, known.iterations);
            ScramCredential::of_salted_password(mechanism, &salted, salt, known.iterations) == known
        };
        let Some(password) = password_in(&properties).filter(is_current) else { return };
        if let Err(error) = set_password(&broker, ScramMechanism::Sha512, &password).await {
            warn!(%error, "the administrator gets SCRAM-SHA-512 at the next start");
            return;
        }
    }
    if let Err(error) = private_file::replace(&marker, "") {
        warn!(%error, path = %marker.display(), "cannot write the file");
    }
}

/// The password in a file of client properties.
fn password_in(file: &[u8]) -> Option<String> {
    let entries = properties::parse(file).ok()?;
    let entry = entries.iter().rfind(|entry| entry.key == "sasl.jaas.config")?;
    Some(JaasConfig::read(&entry.value).ok()?.login()?.1.to_owned())
}

/// Sets one credential of the administrator. A request may change only one for each user.
async fn set_password(
    broker: &Arc<Broker>,
    mechanism: ScramMechanism,
    password: &str,
) -> Result<(), ErrorCode> {
    let salt = sasl::nonce().map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?.into_bytes();
    let credential = AlterUserScramCredentialsUpsertion {
        name: ADMINISTRATOR.into(),
        mechanism: mechanism.id(),
        iterations: i32::try_from(ITERATIONS).unwrap_or(i32::MAX),
        salted_password: mechanism.salted_password(password, &salt, ITERATIONS).into(),
        salt: salt.into(),
    };
    let request = AlterUserScramCredentialsRequest {
        upsertions: vec![credential],
        ..AlterUserScramCredentialsRequest::default()
    };
    let context = context_of_node::<AlterUserScramCredentialsRequest>();
    let response = alter_user_scram_credentials::handle(broker.clone(), context, request).await;
    let failed = response.results.iter().find(|result| !result.error_code.is_none());
    failed.map_or(Ok(()), |result| Err(result.error_code))
}

/// The context of a request that this node makes to itself.
fn context_of_node<R: Request>() -> RequestContext {
    let here = ([127, 0, 0, 1], 0).into();
    let mut peer = ConnectionPeer::anonymous(NODE_LISTENER.into(), ListenerScope::All, here, here);
    let name = NODE_PRINCIPAL.strip_prefix("User:").unwrap_or(NODE_PRINCIPAL);
    peer.requester.principal = Principal::user(name);
    RequestContext {
        peer: Arc::new(peer),
        api: R::KEY,
        version: <R as Message>::VERSIONS.max,
        correlation_id: 0,
        client_id: "node".into(),
        received_at: Instant::now(),
        frame_bytes: 0,
    }
}
