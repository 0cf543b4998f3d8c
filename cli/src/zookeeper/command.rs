//! The subcommands of `milena zookeeper`. Each runs in a session of its own.

use std::io::Write;

use clap::{Args, Subcommand};

use super::servers::Servers;
use super::session::Session;
use super::{import, read, watch, write};
use crate::confirmation::Confirmation;
use crate::connect::block_on;
use crate::output::CliResult;

/// The subcommands for the ZooKeeper tree.
#[derive(Clone, Debug, Subcommand)]
pub enum ZooKeeperCommand {
    /// List the children of a znode.
    #[command(after_help = "Example:\n  milena zookeeper list /services --recursive")]
    List(WithServers<read::List>),
    /// Print the data of a znode.
    #[command(after_help = "Example:\n  milena zookeeper get /config/limit --json")]
    Get(WithServers<read::Get>),
    /// Write the data of a znode, and create it if it is missing.
    #[command(after_help = "\
Examples:
  milena zookeeper set /config/limit 100
  milena zookeeper set /config/limit 200 --if-version 0")]
    Set(WithServers<write::Set>),
    /// Delete a znode.
    #[command(after_help = "Example:\n  milena zookeeper delete /config/limit")]
    Delete {
        #[command(flatten)]
        delete: WithServers<write::DeleteZnode>,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Print the changes of a znode as they happen.
    #[command(after_help = "Example:\n  milena zookeeper watch /config --recursive")]
    Watch(WithServers<watch::Watch>),
    /// Copy the persistent znodes of a running ZooKeeper.
    #[command(after_help = "\
Example:
  milena zookeeper import --from zk1,zk2 --command-config super.properties")]
    Import(WithServers<import::Import>),
}

/// The arguments of a subcommand, and where it connects.
#[derive(Args, Clone, Debug)]
pub struct WithServers<A: Args> {
    #[command(flatten)]
    arguments: A,
    #[command(flatten)]
    servers: Servers,
}

pub fn run(command: ZooKeeperCommand, out: &mut impl Write) -> CliResult {
    match command {
        ZooKeeperCommand::List(WithServers { arguments, servers }) => {
            in_session(&servers, async |session| read::list(&arguments, session, out).await)
        }
        ZooKeeperCommand::Get(WithServers { arguments, servers }) => {
            in_session(&servers, async |session| read::get(&arguments, session, out).await)
        }
        ZooKeeperCommand::Set(WithServers { arguments, servers }) => {
            let data = arguments.read_data()?;
            in_session(&servers, async |session| write::set(&arguments, &data, session).await)
        }
        ZooKeeperCommand::Delete { delete: WithServers { arguments, servers }, confirmation } => {
            let (path, addresses) = (arguments.path.escape_debug(), servers.options()?.servers);
            confirmation.confirm_locally(&format!("Delete {path} on {}", addresses.join(",")))?;
            in_session(&servers, async |session| write::delete(&arguments, session).await)
        }
        ZooKeeperCommand::Watch(WithServers { arguments, servers }) => {
            in_session(&servers, async |session| watch::run(&arguments, session, out).await)
        }
        ZooKeeperCommand::Import(WithServers { arguments, servers }) => {
            in_session(&servers, async |session| import::run(&arguments, &servers, session).await)
        }
    }
}

fn in_session(
    servers: &Servers,
    command: impl AsyncFnOnce(&mut Session) -> CliResult,
) -> CliResult {
    block_on(async {
        let mut session = servers.open().await?;
        let result = command(&mut session).await;
        session.close().await;
        result
    })
}
