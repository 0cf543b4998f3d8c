//! A thread of a Kafka Streams application: a group member, with the tasks that it runs.

use std::collections::BTreeMap;

use milena_coordinators::group::streams::{TargetTasks, TaskId, TaskRole};
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatEndpoint, StreamsGroupHeartbeatEndpointToPartitions,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds, StreamsGroupHeartbeatTaskIds,
    StreamsGroupHeartbeatTaskOffset,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;

use super::application::ReleasedApplication;
use crate::group::world::GROUP;

pub const TIMEOUT_MS: u64 = 3_000;
/// How long a member may take to give up tasks.
pub const REBALANCE_MS: i32 = 6_000;
const BACKOFF_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThreadReaction {
    GoesOn,
    /// It has lost its membership, gives up all tasks, and rejoins.
    Rejoins,
    /// Another topology runs, so it waits.
    Waits,
    /// Another thread has its instance id.
    Ends,
}

pub struct StreamsThread {
    pub id: Text,
    pub instance_id: Option<Text>,
    /// Identifies the directory of its process.
    pub process: Text,
    pub application: ReleasedApplication,
    pub epoch: i32,
    pub running: TargetTasks,
    /// Its assigned tasks, and when it will have finished closing and opening tasks to match them.
    pub reported: TargetTasks,
    pub moves_at: Option<u64>,
    /// Whether it missed the last response, and the tasks that it has opened since. The group may
    /// have given them to another member, in which case the broker rejects this thread's commits.
    has_missed: bool,
    pub doubtful: TargetTasks,
    /// Whether the next heartbeat reports its tasks.
    reports: bool,
    /// The group statuses that it last received, kept until it receives new ones.
    pub statuses: Vec<i8>,
    /// Which endpoints run which partitions, as last received.
    pub endpoints: Vec<StreamsGroupHeartbeatEndpointToPartitions>,
    endpoint_epoch: i32,
    pub next_at: u64,
    pub incoming: Option<(u64, StreamsGroupHeartbeatResponse)>,
    /// Its last request, and the last one of an earlier epoch.
    pub sent: Option<StreamsGroupHeartbeatRequest>,
    pub old: Option<StreamsGroupHeartbeatRequest>,
}

impl StreamsThread {
    pub fn new(
        id: Text,
        instance_id: Option<Text>,
        process: Text,
        application: ReleasedApplication,
        now: u64,
    ) -> Self {
        Self {
            id,
            instance_id,
            process,
            application,
            epoch: 0,
            running: TargetTasks::new(),
            reported: TargetTasks::new(),
            moves_at: None,
            has_missed: false,
            doubtful: TargetTasks::new(),
            reports: true,
            statuses: Vec::new(),
            endpoints: Vec::new(),
            endpoint_epoch: -1,
            next_at: now,
            incoming: None,
            sent: None,
            old: None,
        }
    }

    pub fn acts_at(&self) -> u64 {
        let beats_at = self.incoming.as_ref().map_or(self.next_at, |(at, _)| *at);
        self.moves_at.map_or(beats_at, |at| at.min(beats_at))
    }

    /// Builds the next heartbeat. A joining thread reports the state that its process has on disk.
    pub fn request(&mut self, on_disk: &[TaskId]) -> StreamsGroupHeartbeatRequest {
        let joins = self.epoch == 0;
        let reports = std::mem::take(&mut self.reports) || joins;
        let offsets = || {
            let each = on_disk.iter().map(|task| StreamsGroupHeartbeatTaskOffset {
                subtopology_id: task.subtopology.clone(),
                partition: task.partition,
                offset: Offset(7),
            });
            each.collect()
        };
        let endpoint = || StreamsGroupHeartbeatEndpoint { host: self.process.clone(), port: 80 };
        StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            endpoint_information_epoch: self.endpoint_epoch,
            instance_id: self.instance_id.clone(),
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            topology: joins.then(|| self.application.topology()),
            process_id: joins.then(|| self.process.clone()),
            user_endpoint: joins.then(endpoint),
            active_tasks: reports.then(|| ids(&self.running, TaskRole::Active)),
            standby_tasks: reports.then(|| ids(&self.running, TaskRole::Standby)),
            warmup_tasks: reports.then(Vec::new),
            task_offsets: joins.then(offsets),
            task_end_offsets: joins.then(offsets),
            ..Default::default()
        }
    }

    /// Handles a lost response: the next request repeats everything.
    pub fn misses(&mut self, at: u64) {
        self.reports = true;
        self.has_missed = true;
        self.incoming = None;
        self.next_at = at;
    }

    /// Handles a response. Closing and opening tasks takes some time.
    pub fn receive(
        &mut self,
        now: u64,
        response: &StreamsGroupHeartbeatResponse,
        moving_takes: u64,
    ) -> Result<ThreadReaction, String> {
        self.incoming = None;
        self.has_missed = false;
        match response.error_code {
            ErrorCode::NONE => {}
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH if self.epoch > 0 => {
                self.abandon(now);
                return Ok(ThreadReaction::Rejoins);
            }
            ErrorCode::UNRELEASED_INSTANCE_ID | ErrorCode::FENCED_INSTANCE_ID => {
                return Ok(ThreadReaction::Ends);
            }
            ErrorCode::INVALID_REQUEST if self.epoch == 0 => {
                self.next_at = now + BACKOFF_MS;
                return Ok(ThreadReaction::Waits);
            }
            code => return Err(format!("{} is refused with {code}: {response:?}", self.id)),
        }
        if response.member_epoch < self.epoch || response.member_epoch <= 0 {
            return Err(format!("{} falls from epoch {} in {response:?}", self.id, self.epoch));
        }
        if response.member_epoch > self.epoch && self.epoch > 0 {
            self.old = self.sent.take();
        }
        self.epoch = response.member_epoch;
        self.next_at = now + u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        if let Some(statuses) = &response.status {
            self.statuses = statuses.iter().map(|status| status.status_code).collect();
        }
        self.endpoint_epoch = response.endpoint_information_epoch;
        if let Some(endpoints) = &response.partitions_by_user_endpoint {
            self.endpoints.clone_from(endpoints);
        }
        if let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) {
            self.reported = tasks(TaskRole::Active, active);
            self.reported.extend(tasks(TaskRole::Standby, standby));
            if let Some((_, task)) =
                self.reported.iter().find(|(_, task)| !self.application.has(&task.subtopology))
            {
                return Err(format!("{} does not know {task:?}", self.id));
            }
            if self.reported != self.running && self.moves_at.is_none() {
                self.moves_at = Some(now + moving_takes);
            }
        }
        if self.reported == self.running {
            self.doubtful.clear();
        }
        Ok(ThreadReaction::GoesOn)
    }

    /// Finishes closing revoked tasks and opening new ones, and reports this immediately.
    pub fn finish_moving(&mut self, now: u64) {
        self.moves_at = None;
        self.doubtful.retain(|task| self.has_missed && self.reported.contains(task));
        if self.has_missed {
            self.doubtful.extend(self.reported.difference(&self.running).cloned());
        }
        self.running.clone_from(&self.reported);
        self.reports = true;
        self.next_at = now;
    }

    fn abandon(&mut self, now: u64) {
        self.epoch = 0;
        self.running.clear();
        self.doubtful.clear();
        self.reported.clear();
        self.moves_at = None;
        self.next_at = now + 100;
    }
}

fn ids(tasks: &TargetTasks, role: TaskRole) -> Vec<StreamsGroupHeartbeatTaskIds> {
    let mut grouped: BTreeMap<&Text, StreamsGroupHeartbeatTaskIds> = BTreeMap::new();
    for (_, task) in tasks.iter().filter(|(of, _)| *of == role) {
        let ids = grouped.entry(&task.subtopology).or_default();
        ids.subtopology_id = task.subtopology.clone();
        ids.partitions.push(task.partition);
    }
    grouped.into_values().collect()
}

fn tasks(role: TaskRole, ids: &[StreamsGroupHeartbeatResponseTaskIds]) -> TargetTasks {
    let each = ids.iter().flat_map(|id| {
        let task = |partition| TaskId { subtopology: id.subtopology_id.clone(), partition };
        id.partitions.iter().map(move |partition| (role, task(*partition)))
    });
    each.collect()
}
