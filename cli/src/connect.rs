//! The options for connecting to a broker, and the time limits of a command.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;
use milena_client::admin::Admin;
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::Transport;
use milena_client::settings::{
    ClientSettings, Environment, NamedCluster, ProfileName, PropertiesFile, SettingsError,
};

use crate::address::bootstrap;
use crate::local_node;
use crate::output::CliError;
use crate::wait_notice::await_first_answer;

/// Time limit for an answer. Requests to the controller are given up earlier if none is active
/// ([`super::outage`]).
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for a missing topic, leader or coordinator. A takeover is faster, unless a
/// machine has just stopped answering without closing its connections.
const METADATA_TIMEOUT: Duration = Duration::from_secs(8);
/// Time limit for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// The broker that is asked if none is named.
pub const THIS_MACHINE: &str = "127.0.0.1:9092";

/// The file with which the command of this process has asked. Its errors arise in many places, and
/// all of them should name it.
static USED_FILE: OnceLock<PropertiesFile> = OnceLock::new();

/// The file or profile with which the command has asked, if it needed one.
pub fn used_file() -> Option<&'static PropertiesFile> {
    USED_FILE.get()
}

/// The broker to ask.
#[derive(Args, Clone, Debug)]
pub struct Connect {
    // The variables are read by `ClientSettings`, for which an option is worth more than all of
    // them.
    /// Bootstrap brokers, separated by commas; one that answers is enough. The default port is
    /// 9092. By default those of the profile, else the broker on this machine.
    ///
    /// [env: MILENA_BOOTSTRAP]
    #[arg(short, long, global = true, value_name = "HOST:PORT", value_parser = bootstrap)]
    bootstrap: Option<String>,
    /// How long to wait, in seconds. By default 30 seconds for an answer, and 8 for a missing
    /// leader.
    #[arg(long, global = true, value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: Option<u64>,
    /// A file of client properties (security.protocol, ssl.*, sasl.*) in the format of Kafka's
    /// tools or of librdkafka. By default the one of a --secure node on this machine.
    ///
    /// [env: MILENA_COMMAND_CONFIG]
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// A profile, which has brokers and log-in of a cluster; see `milena profile`. By default the
    /// one in use.
    ///
    /// [env: MILENA_PROFILE]
    #[arg(long, global = true, value_name = "NAME")]
    profile: Option<ProfileName>,
}

impl From<SettingsError> for CliError {
    fn from(error: SettingsError) -> Self {
        Self::Usage(error.to_string())
    }
}

impl Connect {
    /// Options that name only this file of client properties.
    pub fn with_file(file: PathBuf) -> Self {
        Self { bootstrap: None, timeout: None, command_config: Some(file), profile: None }
    }

    /// Whether an option names the cluster.
    pub fn is_named(&self) -> bool {
        self.bootstrap.is_some() || self.command_config.is_some() || self.profile.is_some()
    }

    /// The same options for another cluster.
    pub fn instead_to(&self, bootstrap: &str) -> Self {
        Self { bootstrap: Some(bootstrap.to_owned()), ..self.clone() }
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// When no broker answers, or the one that does cannot join its cluster because no controller
    /// is active.
    pub async fn client(&self) -> Result<Client, CliError> {
        let settings = self.settings()?;
        let mut security = settings.security()?;
        // Only a node's `local.properties` has this key, and the node replaces the files in it.
        if settings.properties.contains_key("clients.bootstrap.servers") {
            security = security.following_files();
        }
        let transport = Transport { security, ..Transport::default() };
        if let Some(file) = &settings.file {
            // A second connection of the command has the same one.
            let _ = USED_FILE.set(file.clone());
        }
        let bootstrap = match settings.bootstrap() {
            Some(servers) => bootstrap(servers).map_err(CliError::Usage)?,
            None => THIS_MACHINE.to_owned(),
        };
        let mut options = ClientOptions::new(&bootstrap);
        options.patience = self.limit().unwrap_or(METADATA_TIMEOUT);
        options.connection.request_timeout = self.answer_timeout();
        options.connection.connect_timeout = CONNECT_TIMEOUT.min(self.answer_timeout());
        let diagnosis = Admin::new(Client::unconnected_over(options.clone(), transport.clone()));
        let connecting = Client::connect_over(options, transport);
        let connected = await_first_answer(&diagnosis, &bootstrap, connecting).await?;
        connected.map_err(CliError::of_first_connection)
    }

    /// Where and how this command connects. If nothing names a cluster, it is the secure node on
    /// this machine, if there is one.
    ///
    /// # Errors
    /// When a file cannot be read, or what is named contradicts itself.
    pub fn settings(&self) -> Result<ClientSettings, CliError> {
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

    /// The time limit for an answer.
    pub fn answer_timeout(&self) -> Duration {
        self.limit().unwrap_or(REQUEST_TIMEOUT)
    }

    fn limit(&self) -> Option<Duration> {
        self.timeout.map(Duration::from_secs)
    }
}

/// Runs one command to its end on a runtime of its own.
pub fn block_on<T>(command: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(command)
}
