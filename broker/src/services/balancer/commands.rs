//! Operators' commands to the balancer: `milena cluster balance`, `drain` and `remove`.

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::balance::BalanceCommand;
use milena_runtime::security::audit::AuditedChange;

use super::state::Balancer;

/// Executes an authorized command on the active controller, and returns the change to audit.
pub async fn execute(
    balancer: &Balancer,
    command: BalanceCommand,
) -> Result<AuditedChange, ControllerError> {
    let change = match &command {
        BalanceCommand::Start => "balancing started".to_owned(),
        BalanceCommand::Stop => "balancing stopped".to_owned(),
        BalanceCommand::Drain { broker, drain } if drain.removes => {
            format!("removal of node {broker} requested")
        }
        BalanceCommand::Drain { broker, .. } => format!("drain of broker {broker} requested"),
        BalanceCommand::CancelDrain { broker } => format!("drain of broker {broker} cancelled"),
        BalanceCommand::Pin { topic, is_pinned: true } => format!("topic {topic} pinned"),
        BalanceCommand::Pin { topic, is_pinned: false } => format!("topic {topic} unpinned"),
    };
    let controller = &balancer.controller;
    let decided = controller.call(move |controller, _| controller.command_balancer(&command));
    decided.await??;
    Ok(AuditedChange::of_cluster(change))
}
