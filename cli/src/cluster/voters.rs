//! `milena cluster voters`: shows and changes the voters of the metadata quorum.

use std::io::Write;

use clap::{Args, Subcommand};
use milena_admin::voters::{VoterChange, check_changeable, observer_to_add, voter_to_remove};
use milena_client::admin::{Admin, Listener, QuorumStatus};
use milena_protocol::ids::NodeId;
use milena_reports::command::CaCommand;
use milena_runtime::config::HostPort;

use super::arguments::ClusterArguments;
use super::{ca_client, quorum};
use crate::confirmation::Confirmation;
use crate::outage::{self, await_controller};
use crate::output::{CliError, CliResult, write_json};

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
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub fn run(arguments: &Voters, out: &mut impl Write) -> CliResult {
    if let Some(Change::Remove { node, confirmation }) = &arguments.change {
        confirmation
            .confirm(&arguments.shared.connect, &format!("Remove node {node} from the voters"))?;
    }
    let (status, already) = arguments.shared.connect.run(async |admin| {
        let before = await_controller(&admin, admin.describe_quorum()).await?;
        let Some(change) = &arguments.change else { return Ok((before, None)) };
        let Some(change) = change.plan(&admin, &before).await? else {
            return Ok((before, Some(change.already_applied())));
        };
        let cluster = admin.describe_cluster().await?;
        check_changeable(&cluster, &before)?;
        let ca = match change {
            VoterChange::Add(..) => None,
            VoterChange::Remove(voter) => ca_client::status(&admin).await?.zip(Some(voter.node_id)),
        };
        await_controller(&admin, change.apply(&admin, before)).await?;
        if let Some((ca, node)) = ca
            && ca.nodes.contains_key(&node.0)
            && !cluster.brokers.iter().any(|broker| broker.node_id == node)
        {
            // A leader that removes its own vote resigns before it can do this.
            ca_client::execute(&admin, &CaCommand::Revoke { node_id: node.0 }).await?;
            if ca.may_have_ca_key(node.0) {
                crate::output::print_stderr(ca_client::rotation_advice(node));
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
    /// Returns the change to make; `None` if the quorum is already in the requested state.
    async fn plan(&self, admin: &Admin, quorum: &QuorumStatus) -> CliResult<Option<VoterChange>> {
        let (node, address) = match self {
            Self::Add { node, address } => (NodeId(*node), address.as_ref()),
            Self::Remove { node, .. } => {
                return Ok(voter_to_remove(quorum, NodeId(*node))?.map(VoterChange::Remove));
            }
        };
        let observer = observer_to_add(quorum, node, address.map(|it| (it.host.as_str(), it.port)));
        let step = "`milena cluster voters` shows the nodes, `milena serve --join HOST:PORT` \
                    starts another one";
        let observer = observer.map_err(|error| CliError::from(error).with_next_step(step))?;
        let Some(observer) = observer else { return Ok(None) };
        let address = match address {
            Some(address) => Some(address.clone()),
            None => admin.address_for_others(node).await?.as_deref().and_then(HostPort::parse),
        };
        let HostPort { host, port } = address.ok_or_else(|| {
            CliError::Cannot(format!("node {node} is not a broker: add its address with --address"))
        })?;
        let known = quorum.listeners.values().flatten().next();
        let name = known.map_or("CONTROLLER", |listener| &listener.name).to_owned();
        Ok(Some(VoterChange::Add(observer, Listener { name, host, port })))
    }

    fn already_applied(&self) -> String {
        match self {
            Self::Add { node, .. } => format!("node {node} is already a voter"),
            Self::Remove { node, .. } => format!("node {node} is already an observer"),
        }
    }
}
