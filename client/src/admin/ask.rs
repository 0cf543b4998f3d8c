//! The admin client, and retries of requests that only a coordinator or a leader can handle.

use milena_base::backoff::Backoff;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::PartitionIndex;
use tokio::time::{Instant, sleep};

use crate::client::{Client, Leader, Topics};
use crate::error::{ClientError, Refused};

/// The result for each named item, in request order.
pub type Each<T> = Vec<(String, Result<T, Refused>)>;

/// A client for administrative requests to brokers and controllers.
///
/// # Examples
///
/// ```no_run
/// # use milena_client::client::Client;
/// use milena_client::admin::{Admin, NewTopic};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let admin = Admin::new(client);
/// let topic = NewTopic::new("orders").partitions(6).config("retention.ms", "86400000");
/// // Each topic has its own result.
/// for (name, result) in admin.create_topics(&[topic], false).await? {
///     result?;
///     println!("created {name}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Admin {
    pub(super) client: Client,
}

impl Admin {
    /// Creates an admin client that uses the connections of `client`.
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    /// Returns the underlying client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Retries a request until the coordinator accepts it. Just after an election or a move, a
    /// broker may respond that it is not the coordinator, or be down before the other brokers have
    /// noticed.
    pub(super) async fn retry_on_coordinator<T, A>(
        &self,
        ask: impl Fn() -> A,
    ) -> Result<T, ClientError>
    where
        A: Future<Output = Result<T, ClientError>>,
    {
        let deadline = Instant::now() + self.client.options().patience;
        let mut backoff = Backoff::default();
        loop {
            let requested_at = Instant::now();
            let outcome = ask().await;
            let is_passing = match &outcome {
                Err(ClientError::Unreachable { .. }) => true,
                Err(error) => matches!(
                    error.code(),
                    Some(
                        ErrorCode::NOT_COORDINATOR
                            | ErrorCode::COORDINATOR_NOT_AVAILABLE
                            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                    )
                ),
                Ok(_) => false,
            };
            // Give up if another attempt as slow as this one would miss the deadline.
            if !is_passing || Instant::now() + requested_at.elapsed() >= deadline {
                return outcome;
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Retries a request until the partition's leader accepts it. Just after an election or a topic
    /// creation, a broker may respond that it is not the leader or does not know the partition.
    pub(super) async fn retry_on_leader<T>(
        &self,
        topic: &str,
        partition: PartitionIndex,
        ask: impl AsyncFn(Leader) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        self.retry_on_leaders(async || {
            let outcome = ask(self.client.leader(topic, partition).await?).await;
            if is_stale_leader(&outcome) {
                // If this fails, the next attempt finds the same leader and repeats it.
                let _ = self.client.refresh(Topics::Named(&[topic]), false).await;
            }
            Ok(outcome)
        })
        .await
    }

    /// Like [`Self::retry_on_leader`], for a request that goes to several leaders. An error of
    /// `ask` itself is final; rejections by the leaders are retried.
    pub(super) async fn retry_on_leaders<T>(
        &self,
        ask: impl AsyncFn() -> Result<Result<T, ClientError>, ClientError>,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + self.client.options().patience;
        let mut backoff = Backoff::default();
        loop {
            let outcome = ask().await?;
            if !is_stale_leader(&outcome) || Instant::now() >= deadline {
                return outcome;
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Returns the broker-side timeout of a request, in milliseconds.
    pub(super) fn timeout_ms(&self) -> i32 {
        let timeout = self.client.options().connection.request_timeout;
        i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX)
    }
}

/// Returns whether the broker rejected the request because it does not lead the partition or does
/// not know it yet.
fn is_stale_leader<T>(outcome: &Result<T, ClientError>) -> bool {
    match outcome {
        Err(ClientError::Refused { refused, .. }) => matches!(
            refused.code,
            ErrorCode::NOT_LEADER_OR_FOLLOWER
                | ErrorCode::LEADER_NOT_AVAILABLE
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::UNKNOWN_LEADER_EPOCH
                | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                | ErrorCode::UNKNOWN_TOPIC_ID
        ),
        Err(error) => error.is_retriable(),
        Ok(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::client::ClientOptions;

    /// The first command after startup succeeds, and permanent errors are not retried.
    #[tokio::test(start_paused = true)]
    async fn a_broker_that_is_not_the_coordinator_yet_is_retried() {
        let admin = Admin::new(Client::unconnected(ClientOptions::new("127.0.0.1:1")));
        let requested = Cell::new(0);
        let response = async |code: ErrorCode| {
            requested.set(requested.get() + 1);
            let code = if requested.get() < 4 { code } else { ErrorCode::NONE };
            Refused::check(code, None).map_err(|rejected| rejected.of("it"))
        };
        let passing = ErrorCode::NOT_COORDINATOR;
        admin
            .retry_on_coordinator(|| response(passing))
            .await
            .expect("the broker is the coordinator by then");
        assert_eq!(requested.replace(0), 4);
        let rejected = admin.retry_on_coordinator(|| response(ErrorCode::GROUP_ID_NOT_FOUND)).await;
        assert_eq!(rejected.unwrap_err().code(), Some(ErrorCode::GROUP_ID_NOT_FOUND));
        assert_eq!(requested.get(), 1);
    }
}
