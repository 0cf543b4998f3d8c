//! The options for connecting to servers of the ZooKeeper protocol.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use milena_client::settings::{ClientSettings, PropertiesFile};

use super::session::{Session, SessionOptions};
use crate::address::with_default_port;
use crate::output::CliResult;
use crate::time::timeout_seconds;
use crate::wait_notice::await_step;

const PORT: u16 = 2181;
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// The client property with `USER:PASSWORD` for the digest scheme.
const DIGEST_KEY: &str = "zookeeper.digest";

/// Options for connecting to ZooKeeper listeners.
#[derive(Args, Clone, Debug)]
pub struct Servers {
    /// The ZooKeeper listeners, separated by commas. The default port is 2181.
    #[arg(short, long, value_name = "HOST:PORT", env = "MILENA_ZOOKEEPER",
        default_value = "127.0.0.1", value_parser = ServerList::parse)]
    server: ServerList,
    /// A file of client properties: security.protocol=SSL and ssl.* for TLS, and
    /// zookeeper.digest=USER:PASSWORD.
    #[arg(long, value_name = "FILE", env = "MILENA_ZOOKEEPER_CONFIG")]
    command_config: Option<PathBuf>,
    /// How long to look for a server, in seconds or as a duration such as 2m.
    #[arg(long, value_name = "SECONDS", default_value_t = 8, value_parser = timeout_seconds)]
    timeout: u64,
}

/// At least one `HOST:PORT`.
#[derive(Clone, Debug)]
pub struct ServerList(Vec<String>);

impl ServerList {
    pub fn parse(text: &str) -> Result<Self, String> {
        let servers = text.split(',').map(|server| with_default_port(server, PORT));
        servers.collect::<Result<_, _>>().map(Self)
    }
}

impl Servers {
    pub async fn open(&self) -> CliResult<Session> {
        Ok(await_step("waiting for a ZooKeeper session", Session::open(self.options()?)).await?)
    }

    pub fn options(&self) -> CliResult<SessionOptions> {
        self.options_for(&self.server, self.command_config.as_deref())
    }

    /// Returns the options for other servers, with their own file of properties.
    pub fn options_for(
        &self,
        servers: &ServerList,
        file: Option<&Path>,
    ) -> CliResult<SessionOptions> {
        let settings = match file {
            Some(path) => {
                ClientSettings::read(PropertiesFile { profile: None, path: path.into() })?
            }
            None => ClientSettings::default(),
        };
        Ok(SessionOptions {
            servers: servers.0.clone(),
            security: settings.security()?,
            digest: settings.properties.get(DIGEST_KEY).cloned(),
            session_timeout: SESSION_TIMEOUT,
            connect_timeout: Duration::from_secs(self.timeout),
        })
    }
}
