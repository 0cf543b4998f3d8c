//! Takes a user's sign-out to the active controller.

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::client_state::ClientState;
use milena_cluster::controller::ControllerDecision;
use milena_cluster::sign_out::SignOut;
use milena_protocol::error_code::ErrorCode;
use milena_reports::command::Command;
use tokio::time::Instant;

use super::client_change;
use crate::broker::Broker;

/// Long enough for a failover of the controller.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// All sign-outs count as one origin, so that together they leave memory for other changes.
const ORIGIN: &str = "sign-outs from the console";

/// Makes all nodes reject a token that this node has verified. Returns once that is committed.
///
/// # Errors
/// When no active controller responds, or it rejects the change.
pub async fn store_sign_out(broker: &Broker, sign_out: &SignOut) -> Result<(), ErrorCode> {
    let deadline = Instant::now() + RETRY_TIMEOUT;
    loop {
        let result = try_store(broker, sign_out.clone()).await;
        let may_pass =
            matches!(result, Err(ErrorCode::NOT_CONTROLLER | ErrorCode::BROKER_NOT_AVAILABLE));
        if !may_pass || !broker.controllers.active.back_off(deadline).await {
            return result;
        }
    }
}

async fn try_store(broker: &Broker, sign_out: SignOut) -> Result<(), ErrorCode> {
    let controllers = &broker.controllers;
    if controllers.local.is_active() {
        return decide(broker, sign_out).await;
    }
    let code = controllers.active.send(&Command::SignOut(sign_out).to_request()).await?.error_code;
    if code.is_none() { Ok(()) } else { Err(code) }
}

/// Stores a sign-out on the active controller.
///
/// # Errors
/// POLICY_VIOLATION if its user has too many, or a node has no memory for it.
pub async fn decide(broker: &Broker, sign_out: SignOut) -> Result<(), ErrorCode> {
    let budget = Arc::clone(broker.state_budgets.of(ClientState::Metadata));
    let decided = broker.controllers.local.call(move |controller, _| {
        let decision = controller.sign_out(&sign_out);
        match client_change::admit(&budget, &ORIGIN, controller, &decision.records) {
            Ok(()) => decision,
            Err(error) => ControllerDecision { records: Vec::new(), response: Err(error.code) },
        }
    });
    decided.await?
}
