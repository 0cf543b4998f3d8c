//! `milena cluster remove NODE`: decommissions a node. Reassigns its replicas, removes it from the
//! voters, then unregisters it. Each step is idempotent, so an interrupted command can be run
//! again.

use std::io::Write;

use milena_admin::reassignment::MigrationObserver;
use milena_admin::voters::check_changeable;
use milena_client::ClientError;
use milena_client::admin::{Admin, QuorumStatus};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::command::CaCommand;
use milena_reports::format::node_ids::join_ids;
use milena_reports::health::LAGGING_VOTER_AFTER;
use serde_json::json;

use super::ca_client;
use super::drain::{self, Leaving, ProgressReporter};
use crate::outage::await_controller;
use crate::output::{CliError, CliResult, counted, write_json};

/// The steps that were carried out.
#[derive(Default)]
struct RemovalOutcome {
    moved: usize,
    had_vote: bool,
    was_broker: bool,
    /// Whether it may have the key of a secure cluster's CA.
    had_ca_key: bool,
}

pub fn run(arguments: &Leaving, out: &mut impl Write) -> CliResult {
    if arguments.cancel {
        return drain::cancel(arguments, out);
    }
    let question = format!("Permanently remove node {} from the cluster", arguments.node);
    arguments.confirmation.confirm(&arguments.connect, &question)?;
    let node = NodeId(arguments.node);
    let done = arguments.connect.run(async |admin| {
        let mut progress = ProgressReporter::new(arguments.json, out);
        remove(&admin, arguments, &mut progress).await
    })?;
    if arguments.json {
        let told = json!({ "node_id": node.0, "moved": done.moved,
            "was_voter": done.had_vote, "was_broker": done.was_broker,
            "must_rotate_ca": done.had_ca_key });
        return Ok(write_json(&told, out)?);
    }
    writeln!(out, "node {node} is removed; its process exits and cannot rejoin the cluster")?;
    if done.had_ca_key {
        writeln!(out, "{}", ca_client::rotation_advice(node))?;
    }
    Ok(())
}

async fn remove(
    admin: &Admin,
    leaving: &Leaving,
    progress: &mut ProgressReporter<'_>,
) -> CliResult<RemovalOutcome> {
    let node = NodeId(leaving.node);
    let mut done = RemovalOutcome::default();
    let cluster = admin.describe_cluster().await?;
    let quorum = await_controller(admin, admin.describe_quorum()).await?;
    done.was_broker = cluster.brokers.iter().any(|broker| broker.node_id == node);
    let vote = quorum.voters.iter().find(|voter| voter.node_id == node);
    let ca = ca_client::status(admin).await?;
    let has_certificate = ca.as_ref().is_some_and(|ca| ca.nodes.contains_key(&node.0));
    done.had_ca_key = ca.is_some_and(|status| status.may_have_ca_key(node.0));
    if !done.was_broker && vote.is_none() && !has_certificate {
        return Err(CliError::Cannot(format!(
            "there is no node {node}; `milena cluster info` shows the nodes"
        )));
    }
    if vote.is_some() && quorum.voters.len() == 1 {
        return Err(CliError::Cannot(format!(
            "node {node} is the only voter: add another voter first with `milena cluster \
             voters add NODE`"
        )));
    }
    if vote.is_some() {
        // Check first, so that replicas are not reassigned in vain.
        check_changeable(&cluster, &quorum)?;
        check_remaining_voters(&quorum, node)?;
    }
    if done.was_broker {
        let drained = drain::drain(admin, leaving, true, progress).await?;
        done.moved = drained.moved;
        let moved = counted(done.moved, "partition");
        progress.notify(&format!("broker {node}: {moved} moved"));
        if drained.is_removed {
            return Ok(RemovalOutcome { had_vote: vote.is_some(), ..done });
        }
    }
    if let Some(vote) = vote {
        await_controller(admin, admin.remove_voter(node, vote.directory_id)).await?;
        done.had_vote = true;
        forget_controller(admin, node).await?;
        progress.notify(&format!("node {node} is no longer a voter"));
    }
    if done.was_broker {
        await_controller(admin, admin.unregister_broker(node)).await?;
        progress.notify(&format!("broker {node} is unregistered"));
    } else if has_certificate {
        // A broker's certificate is revoked together with its registration.
        ca_client::execute(admin, &CaCommand::Revoke { node_id: node.0 }).await?;
    }
    Ok(done)
}

/// Removes the node's registration as a controller. Clusters with an older `metadata.version` keep
/// it, and nothing depends on it.
async fn forget_controller(admin: &Admin, node: NodeId) -> CliResult {
    match await_controller(admin, admin.unregister_controller(node)).await {
        Err(CliError::Client(ClientError::Unsupported { .. })) => Ok(()),
        Err(CliError::Client(error)) if error.code().is_some_and(is_nothing_to_forget) => Ok(()),
        other => other,
    }
}

fn is_nothing_to_forget(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UNSUPPORTED_VERSION | ErrorCode::CONTROLLER_ID_NOT_REGISTERED)
}

/// Checks that the remaining voters include a live majority.
fn check_remaining_voters(quorum: &QuorumStatus, node: NodeId) -> CliResult {
    let mut missed = quorum.behind(LAGGING_VOTER_AFTER);
    missed.retain(|id| *id != node);
    if missed.len() < (quorum.voters.len() - 1).div_ceil(2) {
        return Ok(());
    }
    Err(CliError::Cannot(format!(
        "without node {node} the remaining voters would have no live majority: start {} first, or \
         remove the nodes that are permanently lost",
        join_ids(missed.iter())
    )))
}
