//! `milena cluster voters`: shows and changes the voters of the metadata quorum.

use std::io::Write;

use clap::{Args, Subcommand};
use milena_broker::ca::CaCommand;
use milena_client::admin::{Admin, ClusterDescription, Listener, QuorumReplica, QuorumStatus};
use milena_protocol::ids::NodeId;

use super::arguments::ClusterArguments;
use super::ca_client;
use super::quorum;
use crate::connect::block_on;
use crate::outage::{self, await_controller};
use crate::output::{CliError, write_json};
use milena_broker::config::HostPort;

/// The feature that versions the protocol of the metadata quorum.
pub const KRAFT_VERSION: &str = "kraft.version";

/// The arguments of `milena cluster voters`.
#[derive(Args, Clone, Debug)]
pub struct Voters {
    #[command(subcommand)]
    change: Option<Change>,
    #[command(flatten)]
    shared: ClusterArguments,
}

#[derive(Clone, Debug, Subcommand)]
enum Change {
    /// Promote an observer of the metadata quorum to voter.
    #[command(after_help = "Example:\n  milena cluster voters add 4")]
    Add {
        /// The node id.
        node: i32,
        /// The address at which other voters reach the node. Required if controllers have their own
        /// listener; defaults to the node's broker address.
        #[arg(long, value_name = "HOST:PORT")]
        address: Option<HostPort>,
    },
    /// Demote a voter to observer.
    #[command(after_help = "Example:\n  milena cluster voters remove 3")]
    Remove {
        /// The node id.
        node: i32,
    },
}

pub fn run(arguments: &Voters, out: &mut impl Write) -> Result<(), CliError> {
    let (status, already) = block_on(async {
        let admin = arguments.shared.admin().await?;
        let before = await_controller(&admin, admin.describe_quorum()).await?;
        let Some(change) = &arguments.change else { return Ok((before, None)) };
        if let Some(already) = change.already_applied(&before)? {
            return Ok((before, Some(already)));
        }
        let cluster = admin.describe_cluster().await?;
        check_changeable(&cluster, &before)?;
        match change {
            Change::Add { node, address } => {
                let address = address.as_ref();
                await_controller(&admin, add(&admin, &before, NodeId(*node), address)).await?;
            }
            Change::Remove { node } => {
                let ca = ca_client::status(&admin).await?;
                await_controller(&admin, remove(&admin, &before, NodeId(*node))).await?;
                let is_broker = cluster.brokers.iter().any(|broker| broker.node_id.0 == *node);
                if let Some(ca) = ca.filter(|ca| !is_broker && ca.nodes.contains_key(node)) {
                    // A leader that removes its own vote resigns before it can do this.
                    ca_client::execute(&admin, &CaCommand::Revoke { node_id: *node }).await?;
                    if ca.may_have_ca_key(*node) {
                        let advice = ca_client::rotation_advice(NodeId(*node));
                        crate::output::print_stderr(format_args!("{advice}"));
                    }
                }
            }
        }
        // A leader that has removed itself resigns, so an election may be under way.
        let after = match outage::quorum(&admin).await? {
            Some(after) => after,
            None => await_controller(&admin, admin.describe_quorum()).await?,
        };
        Ok((after, None))
    })?;
    if arguments.shared.json {
        return Ok(write_json(&quorum::json(&status), out)?);
    }
    if let Some(already) = already {
        writeln!(out, "{already}")?;
    }
    quorum::write(&status, out)
}

impl Change {
    /// Returns the message to print if the quorum is already in the requested state, which makes
    /// the command idempotent.
    fn already_applied(&self, quorum: &QuorumStatus) -> Result<Option<String>, CliError> {
        let (Self::Add { node, .. } | Self::Remove { node }) = self;
        let is_it = |replica: &QuorumReplica| replica.node_id.0 == *node;
        let votes = quorum.voters.iter().any(is_it);
        match self {
            Self::Add { address, .. } if votes => {
                let listeners = quorum.listeners.get(&NodeId(*node));
                let is_elsewhere = |place: &HostPort| {
                    let is_there = |it: &Listener| it.host == place.host && it.port == place.port;
                    listeners.is_some_and(|all| !all.iter().any(is_there))
                };
                if address.as_ref().is_some_and(is_elsewhere) {
                    return Err(CliError::Cannot(format!(
                        "node {node} is a voter already, with another address: `milena \
                         cluster voters` shows it"
                    )));
                }
                Ok(Some(format!("node {node} is a voter already")))
            }
            Self::Remove { .. } if !votes && quorum.observers.iter().any(is_it) => {
                Ok(Some(format!("node {node} is an observer already")))
            }
            _ => Ok(None),
        }
    }
}

/// Checks that the voters can be changed. Statically configured voters are fixed until
/// `kraft.version` is upgraded. A node that formed its own quorum has already upgraded it.
pub fn check_changeable(
    cluster: &ClusterDescription,
    quorum: &QuorumStatus,
) -> Result<(), CliError> {
    let level = cluster.features.iter().find(|feature| feature.name == KRAFT_VERSION);
    let level = level.and_then(|feature| feature.finalized).unwrap_or(0);
    if level > 0 || quorum.voters.len() == 1 {
        return Ok(());
    }
    Err(CliError::Cannot(format!(
        "the voters are set in the configuration (controller.quorum.voters). To change them, first \
         run `milena cluster features upgrade {KRAFT_VERSION}=1`, which cannot be undone"
    )))
}

async fn add(
    admin: &Admin,
    status: &QuorumStatus,
    node: NodeId,
    address: Option<&HostPort>,
) -> Result<(), CliError> {
    let Some(observer) = status.observers.iter().find(|one| one.node_id == node) else {
        return Err(CliError::Cannot(format!(
            "node {node} is not an observer of the metadata quorum; `milena cluster voters` shows \
             them, `milena serve --join HOST:PORT` starts another one"
        )));
    };
    let place = match address {
        Some(address) => address.clone(),
        None => {
            let known = admin.address_for_others(node).await?;
            known.as_deref().and_then(HostPort::parse).ok_or_else(|| {
                CliError::Cannot(format!(
                    "node {node} is not a broker: add its address with --address"
                ))
            })?
        }
    };
    let listeners = status.listeners.values().flatten();
    let name = listeners.map(|listener| listener.name.clone()).next();
    let listener = Listener {
        name: name.unwrap_or_else(|| "CONTROLLER".to_owned()),
        host: place.host,
        port: place.port,
    };
    Ok(admin.add_voter(node, observer.directory_id, &listener).await?)
}

async fn remove(admin: &Admin, status: &QuorumStatus, node: NodeId) -> Result<(), CliError> {
    let Some(voter) = status.voters.iter().find(|one| one.node_id == node) else {
        let voters: Vec<String> = status.voters.iter().map(|it| it.node_id.to_string()).collect();
        let voters = voters.join(", ");
        let why = format!("node {node} is not a voter; the voters are {voters}");
        return Err(CliError::Cannot(why));
    };
    Ok(admin.remove_voter(node, voter.directory_id).await?)
}
