//! The operations on the cluster of `milena dev` that its routes and its page share.

use std::time::Duration;

use axum::http::StatusCode;
use milena_reports::dev::cluster::{DevCluster, DevNode, NodeAction, NodeState};
use milena_reports::dev::rules::{FaultRule, FaultRules, InvalidRule, RuleReport};
use parking_lot::MutexGuard;
use tokio::time::{Instant, sleep};

use super::error::Failure;

const RESTART_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The processes and the rules of `milena dev`.
pub trait DevControl: Send + Sync {
    fn describe(&self) -> DevCluster;

    fn rules(&self) -> MutexGuard<'_, FaultRules>;

    /// Acts on the node at an index of [`DevCluster::nodes`]. A restarted node is still starting.
    ///
    /// # Errors
    /// When the node's state rules the action out, or the system rejects it.
    fn act(&self, index: usize, action: NodeAction) -> std::io::Result<()>;
}

pub fn add_rule(control: &dyn DevControl, rule: FaultRule) -> Result<RuleReport, InvalidRule> {
    let node_count = control.describe().nodes.len();
    control.rules().add(rule, node_count)
}

pub fn find_rule(control: &dyn DevControl, id: &str) -> Result<RuleReport, Failure> {
    let found = control.rules().reports().into_iter().find(|rule| id.parse() == Ok(rule.id));
    found.ok_or_else(|| {
        Failure::not_found(format!("there is no rule {id}; `milena fault list` shows the ids"))
    })
}

pub fn remove_rule(control: &dyn DevControl, id: &str) -> Result<(), Failure> {
    find_rule(control, id).map(|rule| control.rules().remove(rule.id))
}

/// Acts on a node. After a restart, waits until no node is starting, unless they lack a quorum.
pub async fn act_on_node(
    control: &dyn DevControl,
    id: &str,
    action: &str,
) -> Result<DevNode, Failure> {
    let nodes = control.describe().nodes;
    let index = nodes.iter().position(|node| id.parse() == Ok(node.id)).ok_or_else(|| {
        Failure::not_found(format!("there is no node {id}; the ids are 1 to {}", nodes.len()))
    })?;
    let action = NodeAction::ALL.into_iter().find(|it| it.name() == action).ok_or_else(|| {
        Failure::not_found(format!("unknown action {action}; use kill, freeze, resume or restart"))
    })?;
    control.act(index, action).map_err(|error| {
        Failure::plain(StatusCode::CONFLICT, format!("cannot {} node {id}: {error}", action.name()))
    })?;
    let deadline = Instant::now() + RESTART_TIMEOUT;
    loop {
        let cluster = control.describe();
        let node = &cluster.nodes[index];
        let has_failed = action == NodeAction::Restart && node.state == NodeState::Stopped;
        if has_failed || Instant::now() > deadline {
            let message = format!("node {id} has not started; see the output of `milena dev`");
            return Err(Failure::not_ready(message));
        }
        // Nodes that were restarted earlier may have been waiting for this one.
        let is_starting = cluster.nodes.iter().any(|it| it.state == NodeState::Starting);
        if action != NodeAction::Restart || !is_starting || !cluster.has_quorum() {
            return Ok(node.clone());
        }
        sleep(POLL_INTERVAL).await;
    }
}
