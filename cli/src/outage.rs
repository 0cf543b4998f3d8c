//! Waits for decisions of the active controller, and reports when no controller is active.

use futures_util::future::LocalBoxFuture;
use milena_admin::outage::{self, RequestFailure};
use milena_client::ClientError;
use milena_client::admin::Admin;

use crate::output::{CliError, CliResult};

pub use milena_admin::outage::{ControllerOutage, quorum};

/// Waits for a decision of the active controller. Fails with a diagnosis if no controller is
/// active.
pub async fn await_controller<T, E>(
    admin: &Admin,
    asked: impl Future<Output = Result<T, E>>,
) -> CliResult<T>
where
    CliError: From<E>,
{
    let mut response = None;
    let decision = async {
        response = Some(asked.await?);
        Ok(())
    };
    await_decision(admin, Box::pin(decision)).await?;
    Ok(response.expect("the request has succeeded"))
}

/// Not generic, so that it is compiled once rather than once per request.
async fn await_decision(admin: &Admin, decision: LocalBoxFuture<'_, CliResult>) -> CliResult {
    outage::await_controller(admin, decision).await
}

impl RequestFailure for CliError {
    fn client_error(&self) -> Option<&ClientError> {
        match self {
            Self::Client(error) => Some(error),
            _ => None,
        }
    }
}

impl From<ControllerOutage> for CliError {
    fn from(outage: ControllerOutage) -> Self {
        Self::Cannot(outage.to_string())
    }
}
