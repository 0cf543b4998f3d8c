//! `milena serve --secure` and `--join TOKEN`: how these options affect a node's startup and its
//! start screen.

use std::fmt;
use std::io::{IsTerminal as _, stdout};

use milena_auth::join_token::JoinToken;
use milena_broker::server::{
    SecureError, check_secure, make_secure, make_secure_by_token, restore_secure_files,
};
use milena_broker::tools::NewAdministrator;
use milena_runtime::config::{ADMINISTRATOR, Config, ConfigSources, HostPort, Secret, SecureFiles};

use crate::address::bootstrap;

/// The argument of `--join`.
#[derive(Clone, Debug)]
pub enum JoinTarget {
    /// A node of the cluster.
    Server(HostPort),
    /// The first nodes of the cluster, separated by commas, which create it if none has one.
    Servers(String),
    /// A node of a secure cluster, and the secret that it requires.
    Token(Box<JoinToken>),
}

impl JoinTarget {
    /// Parses a token or addresses, adding the default port to those that have none.
    pub fn parse(text: &str) -> Result<Self, String> {
        if JoinToken::is_meant(text.trim()) {
            return match text.parse() {
                Ok(token) => Ok(Self::Token(Box::new(token))),
                Err(error) => Err(format!("{error}")),
            };
        }
        let servers = bootstrap(text)?;
        Ok(if servers.contains(',') {
            Self::Servers(servers)
        } else {
            Self::Server(servers.parse()?)
        })
    }

    /// The setting that a list of servers stands for.
    fn setting(&self) -> Option<String> {
        match self {
            Self::Servers(servers) => {
                Some(format!("controller.quorum.bootstrap.servers={servers}"))
            }
            Self::Server(_) | Self::Token(_) => None,
        }
    }
}

/// Loads a node's configuration, first setting up security if requested.
pub fn load(
    mut sources: ConfigSources,
    is_secure: bool,
    join: Option<JoinTarget>,
) -> Result<Config, SecureError> {
    match &join {
        // Joining with the token provides the certificate authority.
        Some(JoinTarget::Token(_)) => {}
        Some(JoinTarget::Server(_) | JoinTarget::Servers(_)) if is_secure => {
            check_secure(&sources)?
        }
        None if is_secure => make_secure(&sources)?,
        Some(JoinTarget::Server(_) | JoinTarget::Servers(_)) | None => {}
    }
    // Only now, so that the error of --secure does not name a setting that the user has not set.
    sources.set.extend(join.as_ref().and_then(JoinTarget::setting).map(Secret::new));
    let sources = &sources;
    let server = match join {
        Some(JoinTarget::Token(token)) => {
            make_secure_by_token(sources, &token)?;
            token.address.parse().ok()
        }
        Some(JoinTarget::Server(server)) => Some(server),
        Some(JoinTarget::Servers(_)) | None => None,
    };
    let mut config = match Config::load(sources) {
        Err(_) if restore_secure_files(sources)? => Config::load(sources)?,
        loaded => loaded?,
    };
    config.join = server;
    Ok(config)
}

/// The credentials of a new cluster's administrator, for the start screen.
pub struct FirstLogin {
    files: SecureFiles,
    administrator: NewAdministrator,
}

impl FirstLogin {
    /// Returns the administrator, if this is the first node of a new secure cluster.
    pub fn find(config: &Config) -> Option<Self> {
        let files = config.secure.clone()?;
        let administrator = NewAdministrator::find(&files)?;
        Some(Self { files, administrator })
    }
}

impl fmt::Display for FirstLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.files.administrator();
        let file = file.display();
        // A service's output goes to a log, which must not contain the password.
        if stdout().is_terminal() {
            let password = self.administrator.password.reveal();
            writeln!(f, "  admin    user {ADMINISTRATOR}, password {password}")?;
            writeln!(f, "           (shown once; clients authenticate with {file})")?;
        } else {
            writeln!(f, "  admin    user {ADMINISTRATOR}, password in {file}")?;
        }
        writeln!(f, "  expand   run `milena cluster token` here, then on another machine:")?;
        writeln!(f, "           milena serve --join TOKEN")
    }
}
