//! Detects requests that get no response although they are not expected to wait.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milena_protocol::api::ApiKey;
use milena_protocol::ids::NodeId;
use milena_replication::replicas::ReplicaManager;
use milena_reports::format::counts::counted;
use milena_reports::format::names::{Name, NameKind};
use milena_runtime::telemetry::stalls::Stall;

use crate::diagnostics::flight_recorder::{OpenRequest, Stage};

/// A request is stalled if it occupies a thread, or its records stay uncommitted, for longer than
/// this.
const TOO_LONG: Duration = Duration::from_secs(3);
/// A request is stalled if it waits on other work for longer than this.
const WAITS_TOO_LONG: Duration = Duration::from_secs(10);

/// Whether a request's response is overdue. `before` holds the open requests of the previous check.
fn is_request_stalled(request: &OpenRequest, before: &[OpenRequest]) -> bool {
    match request.stage {
        // A request that is only polled occasionally is not seen running twice.
        Stage::Running => {
            request.age >= TOO_LONG && before.iter().any(|it| it.mark == request.mark)
        }
        Stage::Waiting if request.api == ApiKey::Produce => request.age >= TOO_LONG,
        Stage::Waiting => request.age >= WAITS_TOO_LONG && !may_wait(request.api),
        // Sending depends on how fast the client reads.
        Stage::Sending => false,
    }
}

/// Whether requests of this API may legitimately wait for other clients.
fn may_wait(api: ApiKey) -> bool {
    use ApiKey::{
        ConsumerGroupHeartbeat, Fetch, JoinGroup, ShareAcknowledge, ShareFetch,
        ShareGroupHeartbeat, StreamsGroupHeartbeat, SyncGroup,
    };
    matches!(
        api,
        Fetch
            | ShareFetch
            | ShareAcknowledge
            | JoinGroup
            | SyncGroup
            | ConsumerGroupHeartbeat
            | ShareGroupHeartbeat
            | StreamsGroupHeartbeat
    )
}

/// Returns the stalls among the open requests, one per API and stage.
pub fn stalls(
    open: &[OpenRequest],
    before: &[OpenRequest],
    replicas: &ReplicaManager,
    now: Instant,
) -> Vec<Stall> {
    let mut groups: BTreeMap<(ApiKey, Stage), Vec<&OpenRequest>> = BTreeMap::new();
    for request in open.iter().filter(|request| is_request_stalled(request, before)) {
        groups.entry((request.api, request.stage)).or_default().push(request);
    }
    let reported = |((api, stage), requests): ((ApiKey, Stage), Vec<&OpenRequest>)| {
        // The first is the oldest.
        let oldest = requests.first()?;
        let count = counted(requests.len(), &format!("{api:?} request"));
        let client = match &*oldest.client {
            "" => String::new(),
            id => format!(" (for example from {})", Name(NameKind::Client, id)),
        };
        let why = match stage {
            Stage::Running => "a thread is stuck processing it".to_owned(),
            Stage::Waiting if api == ApiKey::Produce => awaited(replicas),
            Stage::Waiting | Stage::Sending => {
                "it is waiting for an event that has not occurred".to_owned()
            }
        };
        Some(Stall {
            key: format!("{api:?} {stage:?}"),
            what: format!("{count}{client} without a response: {why}"),
            since: now.checked_sub(oldest.age).unwrap_or(now),
            lasts: true,
        })
    };
    groups.into_iter().filter_map(reported).collect()
}

/// Explains why produce requests are not acknowledged: lists the lagging followers, the slowest
/// first.
fn awaited(replicas: &ReplicaManager) -> String {
    let mut nodes: BTreeMap<NodeId, (usize, Duration)> = BTreeMap::new();
    for partition in replicas.all() {
        for (node, lacks_for) in partition.awaited_followers() {
            let (count, longest) = nodes.entry(node).or_default();
            *count += 1;
            *longest = lacks_for.max(*longest);
        }
    }
    let mut nodes: Vec<_> = nodes.into_iter().collect();
    nodes.sort_by_key(|(_, (_, longest))| std::cmp::Reverse(*longest));
    let reported = nodes.iter().map(|(node, (count, _))| {
        format!("node {node} has not replicated {}", counted(*count, "partition"))
    });
    match reported.collect::<Vec<_>>().join("; ") {
        none if none.is_empty() => "the records are not on stable storage yet".to_owned(),
        reported => format!("waiting for replication: {reported}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnostics::flight_recorder::RequestMark;

    /// A waiting consumer is not a stall, but an unacknowledged produce request is.
    #[test]
    fn long_polls_are_no_stall() {
        let request = |api, stage, seconds| OpenRequest {
            api,
            client: "c".into(),
            stage,
            age: Duration::from_secs(seconds),
            mark: RequestMark::default(),
        };
        let still = |api, stage, seconds, before: &[OpenRequest]| {
            is_request_stalled(&request(api, stage, seconds), before)
        };
        assert!(!still(ApiKey::Fetch, Stage::Waiting, 500, &[]));
        assert!(!still(ApiKey::Produce, Stage::Waiting, 1, &[]));
        assert!(still(ApiKey::Produce, Stage::Waiting, 4, &[]));
        assert!(still(ApiKey::Metadata, Stage::Waiting, 11, &[]));
        assert!(!still(ApiKey::JoinGroup, Stage::Running, 60, &[]));
        let before = [request(ApiKey::JoinGroup, Stage::Running, 58)];
        assert!(still(ApiKey::JoinGroup, Stage::Running, 60, &before));
    }
}
