//! The options for connecting to a broker, and the timeouts of a command.

use std::io;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use milena_client::ClientError;
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Transport;
use milena_client::settings::{
    ClientSettings, Environment, NamedCluster, ProfileName, PropertiesFile, SettingsError,
};
use tokio::runtime::Runtime;

use crate::address::bootstrap;
use crate::local_node;
use crate::near_names;
use crate::output::{CliError, CliResult};
use crate::table::printable;
use crate::time::timeout_seconds;
use crate::wait_notice::await_first_response;

/// The timeout for a response. Requests to the controller fail earlier if no controller is active
/// ([`super::outage`]).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a missing topic, leader or coordinator. Failover is faster than this,
/// unless a machine has just stopped responding without closing its connections.
const METADATA_TIMEOUT: Duration = Duration::from_secs(8);
/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The default bootstrap broker.
pub const THIS_MACHINE: &str = "127.0.0.1:9092";

/// The properties file that this process's command connected with. It is global because errors
/// arise in many places, and all of them should name the file.
static USED_FILE: OnceLock<PropertiesFile> = OnceLock::new();

/// Whether the command could not connect to the address in `MILENA_BOOTSTRAP`. A variable is easily
/// forgotten, and hides the local node's credentials.
static HAS_VARIABLE_FAILED: AtomicBool = AtomicBool::new(false);

/// A client for the command's cluster that has no connections, so any runtime can use it.
static USED_CLUSTER: OnceLock<Client> = OnceLock::new();

/// Adds the near name to an error about a missing topic or group. Call it outside a runtime.
pub fn with_suggestion(error: CliError) -> CliError {
    let Some(client) = USED_CLUSTER.get() else { return error };
    let Ok(runtime) = new_runtime() else { return error };
    run_on(&runtime, near_names::suggest(client, error))
}

/// Returns the properties file or profile that the command connected with, if any.
pub fn used_file() -> Option<&'static PropertiesFile> {
    USED_FILE.get()
}

/// Returns whether the command could not connect to the address in `MILENA_BOOTSTRAP`.
pub fn has_variable_failed() -> bool {
    HAS_VARIABLE_FAILED.load(Ordering::Relaxed)
}

/// Options for connecting to a cluster.
#[derive(Args, Clone, Debug)]
pub struct Connect {
    // `ClientSettings` reads the environment variables, and gives any option precedence over all of
    // them.
    /// Bootstrap brokers, separated by commas; one reachable broker is enough. The default port is
    /// 9092. Defaults to the profile's brokers, or else the broker on this machine.
    ///
    /// [env: MILENA_BOOTSTRAP]
    #[arg(short, long, global = true, value_name = "HOST:PORT", value_parser = bootstrap,
        visible_alias = "bootstrap-server")]
    bootstrap: Option<String>,
    /// The timeout, in seconds or as a duration such as 2m. By default 30 seconds for a response
    /// and 8 for a missing leader.
    #[arg(long, global = true, value_name = "SECONDS", value_parser = timeout_seconds)]
    timeout: Option<u64>,
    /// A file of client properties (security.protocol, ssl.*, sasl.*) in the format of Kafka's
    /// tools or of librdkafka. By default the one of a --secure node on this machine.
    ///
    /// [env: MILENA_COMMAND_CONFIG]
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The profile that holds a cluster's brokers and credentials; see `milena profile`. Defaults
    /// to the current profile.
    ///
    /// [env: MILENA_PROFILE]
    #[arg(long, global = true, value_name = "NAME")]
    profile: Option<ProfileName>,
    /// Fails unless the cluster has this id, which `milena cluster info` shows.
    #[arg(long, global = true, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,
}

impl From<SettingsError> for CliError {
    fn from(error: SettingsError) -> Self {
        Self::Usage(error.to_string())
    }
}

impl Connect {
    /// Options that name only this file of client properties.
    pub fn with_file(file: PathBuf) -> Self {
        Self {
            bootstrap: None,
            timeout: None,
            command_config: Some(file),
            profile: None,
            cluster_id: None,
        }
    }

    /// Returns whether an option selects the cluster.
    pub fn is_named(&self) -> bool {
        self.bootstrap.is_some()
            || self.command_config.is_some()
            || self.profile.is_some()
            || self.requires_cluster_id()
    }

    /// Returns whether the command may run only against the cluster of `--cluster-id`.
    pub fn requires_cluster_id(&self) -> bool {
        self.cluster_id.is_some()
    }

    /// Returns the same options with different bootstrap brokers.
    pub fn instead_to(&self, bootstrap: &str) -> Self {
        Self { bootstrap: Some(bootstrap.to_owned()), ..self.clone() }
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// When no broker responds, or the one that does cannot join its cluster because no controller
    /// is active, or the cluster is not that of `--cluster-id`.
    pub async fn client(&self) -> CliResult<Client> {
        let settings = self.settings()?;
        let is_of_variable = self.bootstrap.is_none()
            && std::env::var("MILENA_BOOTSTRAP").is_ok_and(|it| settings.bootstrap() == Some(&it));
        let client = self.client_with(settings).await;
        HAS_VARIABLE_FAILED.store(is_of_variable && client.is_err(), Ordering::Relaxed);
        let client = client?;
        let found = client.metadata().cluster_id.clone().unwrap_or_default();
        match &self.cluster_id {
            Some(expected) if *expected != found => Err(CliError::Usage(printable(format!(
                "nothing was done: this command is for cluster {expected}, but {} is cluster \
                 {found}; select the right one with --profile NAME or --bootstrap HOST:PORT",
                self.cluster_name()?
            )))),
            _ => Ok(client),
        }
    }

    /// As [`Self::client`], for the cluster of other settings. Only the timeouts apply.
    pub async fn client_with(&self, settings: ClientSettings) -> CliResult<Client> {
        let mut security = settings.security()?;
        // Only a node's `local.properties` has this key, and the node replaces the files in it.
        if settings.properties.contains_key("clients.bootstrap.servers") {
            security = security.following_files();
        }
        let transport = Transport { security, ..Transport::default() };
        if let Some(file) = &settings.file {
            // Any later connection of the command uses the same file.
            let _ = USED_FILE.set(file.clone());
        }
        let bootstrap = match settings.bootstrap() {
            Some(servers) => bootstrap(servers).map_err(CliError::Usage)?,
            None => THIS_MACHINE.to_owned(),
        };
        let mut options = ClientOptions::new(&bootstrap);
        options.patience = self.limit().unwrap_or(METADATA_TIMEOUT);
        options.connection.request_timeout = self.response_timeout();
        options.connection.connect_timeout = CONNECT_TIMEOUT.min(self.response_timeout());
        let diagnosis = Admin::new(Client::unconnected_over(options.clone(), transport.clone()));
        USED_CLUSTER.get_or_init(|| diagnosis.client().apart());
        let connecting = Box::pin(connect_to_cluster(options, transport));
        let connected = await_first_response(&diagnosis, &bootstrap, connecting).await?;
        connected.map_err(CliError::of_first_connection)
    }

    pub async fn admin(&self) -> CliResult<Admin> {
        Ok(Admin::new(self.client().await?))
    }

    /// Connects to the cluster, and runs a command to completion on its own runtime.
    pub fn run<T>(&self, command: impl AsyncFnOnce(Admin) -> CliResult<T>) -> CliResult<T> {
        let (runtime, admin) = self.connect_on_new_runtime()?;
        run_on(&runtime, command(admin))
    }

    fn connect_on_new_runtime(&self) -> CliResult<(Runtime, Admin)> {
        let runtime = new_runtime()?;
        let admin = run_on(&runtime, self.admin())?;
        Ok((runtime, admin))
    }

    /// Resolves the connection settings. If nothing selects a cluster, they are those of the local
    /// secure node, if there is one.
    pub fn settings(&self) -> CliResult<ClientSettings> {
        let named = NamedCluster {
            bootstrap: self.bootstrap.clone(),
            file: self.command_config.clone(),
            profile: self.profile.clone(),
        };
        let found = ClientSettings::find(named, &Environment::of_process())?;
        if !found.is_empty() {
            return Ok(found);
        }
        let local = local_node::files().local_client();
        if !local.exists() {
            return Ok(found);
        }
        Ok(ClientSettings::read(PropertiesFile { profile: None, path: local })?)
    }

    /// Names the cluster for the user: its bootstrap brokers, and its profile if it has one.
    ///
    /// # Errors
    /// As [`Self::settings`].
    pub fn cluster_name(&self) -> CliResult<String> {
        let settings = self.settings()?;
        let brokers = settings.bootstrap().unwrap_or(THIS_MACHINE);
        Ok(match settings.file.as_ref().and_then(|file| file.profile.as_ref()) {
            Some(profile) => format!("{brokers} (profile {profile})"),
            None => brokers.to_owned(),
        })
    }

    /// Returns the timeout for a response.
    pub fn response_timeout(&self) -> Duration {
        self.limit().unwrap_or(REQUEST_TIMEOUT)
    }

    /// Returns `--timeout`, if it was given.
    pub fn limit(&self) -> Option<Duration> {
        self.timeout.map(Duration::from_secs)
    }
}

/// Connects to a bootstrap broker, or else to the brokers that it lists. One with a degraded disk
/// closes the connection at a metadata request, but still describes the cluster.
async fn connect_to_cluster(
    mut options: ClientOptions,
    transport: Transport,
) -> Result<Client, ClientError> {
    let error = match Client::connect_over(options.clone(), transport.clone()).await {
        Err(error @ ClientError::Disconnected { .. }) => error,
        connected => return connected,
    };
    let admin = Admin::new(Client::unconnected_over(options.clone(), transport.clone()));
    let Ok(cluster) = admin.describe_cluster().await else { return Err(error) };
    options.bootstrap = cluster.brokers.into_iter().map(|broker| broker.address).collect();
    Client::connect_over(options, transport).await.map_err(|_| error)
}

/// Runs a command to completion on its own runtime.
pub fn block_on<T>(command: impl Future<Output = CliResult<T>>) -> CliResult<T> {
    run_on(&new_runtime()?, command)
}

fn new_runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

/// As [`Runtime::block_on`], with less generated code.
pub fn run_on<T>(runtime: &Runtime, command: impl Future<Output = T>) -> T {
    let mut result = None;
    run_to_completion(runtime, pin!(async { result = Some(command.await) }));
    result.expect("the command has completed")
}

/// Not generic, so that the runtime's scheduler is compiled once rather than once per command.
fn run_to_completion(runtime: &Runtime, command: Pin<&mut dyn Future<Output = ()>>) {
    runtime.block_on(command);
}
