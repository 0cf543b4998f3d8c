//! Waits for brokers. A command reports early what it waits for, and fails if no controller is
//! active, because then no node can join and no broker can take over from a missing one.

use std::pin::pin;
use std::time::Duration;

use milena_client::admin::Admin;
use tokio::time::timeout;

use crate::outage;
use crate::output::{CliResult, print_failure, print_stderr};

/// How long to wait before printing a notice.
const NOTICE_DELAY: Duration = Duration::from_millis(1500);
/// The timeout for checking whether a controller is active.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(12);
/// The interval between such checks.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(5);
/// How long a step may take without being named.
const SLOW_STEP: Duration = Duration::from_secs(5);

/// Awaits an operation whose first step can take long, and names that step if it does.
pub async fn await_step<T>(step: &str, operation: impl Future<Output = T>) -> T {
    let mut operation = pin!(operation);
    if let Ok(result) = timeout(SLOW_STEP, &mut operation).await {
        return result;
    }
    print_stderr(step);
    operation.await
}

/// Waits for an operation of the replicas.
///
/// # Errors
/// If it takes long and no controller is active. The operation may have been carried out anyway.
pub async fn await_replicas<T>(
    admin: &Admin,
    what: &str,
    awaited: impl Future<Output = T>,
) -> CliResult<T> {
    let notice =
        || format!("still waiting for {what}; `milena cluster health` shows what is wrong");
    await_with_notice(admin, notice, awaited).await
}

/// Waits for a broker's first response. A node that has not joined its cluster yet responds only to
/// quorum requests. `admin` must not share connections with `awaited`.
///
/// # Errors
/// If it takes long and no controller is active.
pub async fn await_first_response<T>(
    admin: &Admin,
    address: &str,
    awaited: impl Future<Output = T>,
) -> CliResult<T> {
    let notice = || {
        format!(
            "still waiting for {address}: a node serves clients once it has joined its cluster, \
             which requires a majority of the voters to be running, and all for a new cluster; it \
             may also be at a connection limit"
        )
    };
    await_with_notice(admin, notice, awaited).await
}

async fn await_with_notice<T>(
    admin: &Admin,
    notice: impl FnOnce() -> String,
    awaited: impl Future<Output = T>,
) -> CliResult<T> {
    let mut awaited = pin!(awaited);
    if let Ok(outcome) = timeout(NOTICE_DELAY, &mut awaited).await {
        return Ok(outcome);
    }
    print_failure(notice());
    loop {
        tokio::select! {
            outcome = &mut awaited => return Ok(outcome),
            quorum = timeout(DIAGNOSIS_TIMEOUT, outage::quorum(admin)) => {
                if let Ok(Err(outage)) = quorum {
                    return Err(outage.into());
                }
            }
        }
        if let Ok(outcome) = timeout(DIAGNOSIS_INTERVAL, &mut awaited).await {
            return Ok(outcome);
        }
    }
}
