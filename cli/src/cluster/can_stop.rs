//! `milena cluster can-stop NODE`: fails while partitions or the metadata quorum need the node, so
//! that a script can wait before it restarts the node.

use std::io::Write;

use clap::Args;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::health::{StopVerdict, check_stop};

use super::arguments::ClusterArguments;
use crate::connect::block_on;
use crate::output::{CliError, CliResult, write_json};

const DENIED: &str = "you do not have permission to check whether a node can stop; an \
                      administrator can grant it with `milena acl add USER describe --cluster`";

/// The arguments of `milena cluster can-stop`.
#[derive(Args, Clone, Debug)]
pub struct CanStop {
    /// The node id.
    node: i32,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub fn run(arguments: &CanStop, out: &mut impl Write) -> CliResult {
    let verdict = block_on(check(arguments))?;
    if arguments.cluster.json {
        write_json(&verdict, out)?;
    } else {
        let state = if verdict.can_stop { "can stop" } else { "can NOT stop now" };
        writeln!(out, "node {} {state}", verdict.node_id)?;
        for reason in &verdict.reasons {
            writeln!(out, "  {reason}")?;
        }
        for warning in &verdict.warnings {
            writeln!(out, "  warning: {warning}")?;
        }
        if !verdict.can_stop {
            writeln!(out, "  Next step: wait, or find the cause with milena cluster health")?;
        }
    }
    if verdict.can_stop { Ok(()) } else { Err(CliError::PartialFailure) }
}

async fn check(arguments: &CanStop) -> CliResult<StopVerdict> {
    let node = NodeId(arguments.node);
    match check_stop(&arguments.cluster.connect.admin().await?, node).await {
        Ok(Some(verdict)) => Ok(verdict),
        // Its own exit code tells a script that waiting does not help.
        Ok(None) => Err(CliError::Usage(format!(
            "there is no node {node}; `milena cluster info` shows the nodes"
        ))),
        Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            Err(CliError::Cannot(DENIED.to_owned()))
        }
        Err(error) => Err(error.into()),
    }
}
