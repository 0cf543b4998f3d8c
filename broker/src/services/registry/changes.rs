//! Takes a change to the leader of `_schemas`, and repeats it where that is safe.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::api::change_schemas::ChangeSchemasRequest;
use milena_protocol::ids::NodeId;
use milena_schemas::registry::forwarding::{
    ChangeError, ChangeRequest, ChangeResult, ForwardedChange,
};
use milena_schemas::registry::{Change, RegistryError, Response, code};
use milena_schemas::topic::TOPIC;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::catch_up::RETRY_PAUSE;
use super::service::SchemaRegistry;
use super::topic::{NO_LEADER, Placement};

/// How long a response waits until this node has replayed its change.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(1);
/// How much longer than the leader another node waits, so that it learns the leader's error.
const FORWARDING_GRACE: Duration = Duration::from_millis(500);
/// The most time that a forwarded change gets.
const MAX_FORWARDED_TIMEOUT: Duration = Duration::from_secs(10);

impl SchemaRegistry {
    /// Executes an authorized change. `audit` is called with the response if it has changed
    /// something, and without one if it may have.
    pub(super) async fn change(
        self: &Arc<Self>,
        change: &Change,
        deadline: Instant,
        audit: &(dyn Fn(Option<&Response>) + Sync),
    ) -> Result<Response, RegistryError> {
        let is_repeatable = matches!(change, Change::Register { .. } | Change::ReserveIds);
        loop {
            let evidence = self.status.lock().evidence.clone();
            let request = ChangeRequest { change: change.clone(), evidence };
            let error = match self.submit(request, deadline).await {
                Ok((response, None)) => return Ok(response),
                Ok((response, Some(end))) => {
                    audit(Some(&response));
                    // Otherwise this node could serve a deleted schema by its id.
                    let _ = timeout(REPLAY_TIMEOUT, self.until(|it| it.end.includes(end))).await;
                    return Ok(response);
                }
                Err(ChangeError::Rejected(error)) => return Err(error),
                Err(ChangeError::NotApplied(cause)) => self.unavailable(Some(cause)),
                Err(ChangeError::Unconfirmed(cause)) => {
                    audit(None);
                    let message = format!("The change may or may not take effect: {cause}.");
                    let error = RegistryError::new(code::TIMEOUT, message);
                    if !is_repeatable {
                        return Err(error);
                    }
                    error
                }
            };
            if Instant::now() + RETRY_PAUSE >= deadline {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn submit(self: &Arc<Self>, request: ChangeRequest, deadline: Instant) -> ChangeResult {
        if self.placement().is_none() {
            // A request that changes nothing does not create the topic.
            let decision = self.decide(None, request.clone()).await?;
            if decision.records.is_empty() {
                return Ok((decision.response, None));
            }
            let created = timeout_at(deadline, self.create_topic()).await;
            created.unwrap_or_else(|_| Err("the controller does not respond".to_owned()))?;
        }
        let placement = self.placement();
        match placement.and_then(|it| Some((it, it.leader?))) {
            None => Err(NO_LEADER.to_owned().into()),
            Some((_, leader)) if leader == self.node_id => self.lead(request, deadline).await,
            Some((placement, leader)) => self.forward(request, (placement, leader), deadline).await,
        }
    }

    async fn forward(
        &self,
        request: ChangeRequest,
        (placement, leader): (Placement, NodeId),
        deadline: Instant,
    ) -> ChangeResult {
        let image = self.resources.metadata.image_owned();
        if image.broker(leader).is_some_and(|it| !it.is_milena()) {
            let message = format!(
                "Broker {leader} leads {TOPIC}, but Apache Kafka has no schema registry. Replace \
                 it, or move the leadership to another broker."
            );
            return Err(RegistryError::new(code::FORWARDING, message).into());
        }
        let connect = self.while_placed(Some(placement), self.changes.connection(leader));
        let connection = timeout_at(deadline, connect).await.ok().flatten().flatten();
        let connection = connection.ok_or_else(|| format!("broker {leader} cannot be reached"))?;
        let time_left = deadline.saturating_duration_since(Instant::now());
        let json = ForwardedChange { request, timeout: time_left }.to_json();
        let request = ChangeSchemasRequest { change: json.unwrap_or_default().into() };
        let pending =
            connection.submit(&request, 0).map_err(|it| format!("broker {leader}: {it}"))?;
        let responded = self.while_placed(Some(placement), pending.wait());
        let unconfirmed = || ChangeError::Unconfirmed(format!("broker {leader} has not responded"));
        let response = timeout_at(deadline + FORWARDING_GRACE, responded).await.ok().flatten();
        let response = response.and_then(Result::ok).ok_or_else(unconfirmed)?;
        if !response.error_code.is_none() {
            let cause = response.error_code;
            let message = format!("Broker {leader}, which leads {TOPIC}, has returned {cause}.");
            return Err(RegistryError::new(code::FORWARDING, message).into());
        }
        ForwardedChange::result_from_json(&response.result).ok_or_else(unconfirmed)?
    }

    /// Executes a change that another node has authorized. Returns the result in JSON; `None` if
    /// this release does not know the change.
    pub(crate) async fn execute_forwarded(self: &Arc<Self>, json: &[u8]) -> Option<Bytes> {
        let ForwardedChange { request, timeout } = ForwardedChange::from_json(json)?;
        let result = self.lead(request, Instant::now() + timeout.min(MAX_FORWARDED_TIMEOUT)).await;
        ForwardedChange::result_to_json(&result).map(Bytes::from)
    }
}
