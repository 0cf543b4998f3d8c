//! The tagged fields of BrokerHeartbeat (63) that carry a broker's report.

use milena_protocol::api::broker_heartbeat::{BrokerHeartbeatRequest, HeartbeatAwaitedLog};
use milena_protocol::partition::TopicIdPartition;

use super::network_holds::{decode_path, encode_path};
use crate::eligibility::{BrokerReport, ConditionSet, Duty, ReplicaCondition, judge};
use crate::liveness::DegradedDirectory;

/// The most logs that a heartbeat names. With more it names none, and so holds back all.
const MAX_NAMED_LOGS: usize = 10_000;
const LOG_CONDITIONS: [(i8, ReplicaCondition); 5] = [
    (1, ReplicaCondition::Unsynced),
    (2, ReplicaCondition::Unscanned),
    (3, ReplicaCondition::Incomplete),
    (4, ReplicaCondition::Damaged),
    (5, ReplicaCondition::CopyPaused),
];

impl BrokerReport {
    pub(super) fn in_request(request: &BrokerHeartbeatRequest) -> Self {
        let is_unnamed = request.has_unsynced_replacement && request.awaited_logs.is_empty();
        Self {
            low: request.low_log_dirs.clone(),
            full: request.full_log_dirs.clone(),
            degraded: request.degraded_log_dirs.iter().map(DegradedDirectory::from_wire).collect(),
            paths: request.faulty_paths.iter().map(decode_path).collect(),
            logs: request.awaited_logs.iter().map(decode_log).collect(),
            any_log: is_unnamed.then_some(ReplicaCondition::Unconfirmed),
        }
    }

    /// A heartbeat with only the fields of this report. Its flag stands for unnamed logs.
    pub(super) fn to_request(&self) -> BrokerHeartbeatRequest {
        let all = self.logs.values().copied().chain(self.any_log);
        let all = all.fold(ConditionSet::default(), |set, condition| set.with(Some(condition)));
        let can_name = self.any_log.is_none() && self.logs.len() <= MAX_NAMED_LOGS;
        let named = self.logs.iter().map(|(key, condition)| encode_log(*key, *condition));
        BrokerHeartbeatRequest {
            low_log_dirs: self.low.clone(),
            full_log_dirs: self.full.clone(),
            degraded_log_dirs: self.degraded.iter().map(DegradedDirectory::to_wire).collect(),
            faulty_paths: self.paths.iter().map(encode_path).collect(),
            has_unsynced_replacement: !judge(all, Duty::Replace).is_eligible(),
            awaited_logs: if can_name { named.collect() } else { Vec::new() },
            ..Default::default()
        }
    }
}

fn encode_log(key: TopicIdPartition, condition: ReplicaCondition) -> HeartbeatAwaitedLog {
    let known = LOG_CONDITIONS.into_iter().find(|(_, known)| *known == condition);
    HeartbeatAwaitedLog {
        topic_id: key.topic_id,
        partition_index: key.partition,
        condition: known.map_or(0, |(code, _)| code),
    }
}

fn decode_log(log: &HeartbeatAwaitedLog) -> (TopicIdPartition, ReplicaCondition) {
    let known = LOG_CONDITIONS.into_iter().find(|(code, _)| *code == log.condition);
    let condition = known.map_or(ReplicaCondition::Unconfirmed, |(_, condition)| condition);
    (TopicIdPartition::new(log.topic_id, log.partition_index), condition)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{PartitionIndex, Uuid};

    use super::*;

    fn report(count: usize, condition: ReplicaCondition) -> BrokerReport {
        let keys = (0..).map(|it| TopicIdPartition::new(Uuid::from_u128(7), PartitionIndex(it)));
        let logs = keys.take(count).map(|key| (key, condition)).collect();
        BrokerReport { logs, ..BrokerReport::default() }
    }

    #[test]
    fn named_logs_also_set_the_flag_for_older_controllers() {
        for (_, condition) in LOG_CONDITIONS {
            let request = report(2, condition).to_request();
            assert_eq!(BrokerReport::in_request(&request), report(2, condition));
            assert_eq!(request.has_unsynced_replacement, condition != ReplicaCondition::CopyPaused);
        }
    }

    #[test]
    fn too_many_logs_hold_back_all() {
        let request = report(MAX_NAMED_LOGS + 1, ReplicaCondition::Unsynced).to_request();
        assert_eq!(BrokerReport::in_request(&request).any_log, Some(ReplicaCondition::Unconfirmed));
    }
}
