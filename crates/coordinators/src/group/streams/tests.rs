//! Tests of the responses that members of streams groups get when they join, miss a response, or
//! return. The simulation in `machines/group/streams_sim` covers the same cases randomly.

use std::time::Duration;

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_protocol::api::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseTaskIds, StreamsGroupHeartbeatSubtopology,
    StreamsGroupHeartbeatTaskIds, StreamsGroupHeartbeatTopicInfo, StreamsGroupHeartbeatTopology,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Timestamp;

use super::fixture::{create, names, topics};
use super::task::by_subtopology;
use super::*;
use crate::group::request_context::GroupRequestContext;

/// A thread of the application, with the tasks that it runs.
#[derive(Clone, Debug)]
struct Client {
    id: Text,
    instance_id: Option<Text>,
    process: Text,
    topology_epoch: i32,
    epoch: i32,
    tasks: TargetTasks,
}

impl Client {
    fn new(id: &str, process: &str) -> Self {
        let (id, process) = (id.into(), process.into());
        let tasks = TargetTasks::new();
        Self { id, instance_id: None, process, topology_epoch: 0, epoch: 0, tasks }
    }

    fn named(id: &str, process: &str) -> Self {
        Self { instance_id: Some("one".into()), ..Self::new(id, process) }
    }

    fn request(&self) -> StreamsGroupHeartbeatRequest {
        let ids = |role| {
            let each = by_subtopology(self.tasks.iter(), role).into_iter();
            let each = each.map(|(id, partitions)| StreamsGroupHeartbeatTaskIds {
                subtopology_id: id.clone(),
                partitions,
            });
            each.collect()
        };
        let joins = self.epoch == 0;
        StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            endpoint_information_epoch: -1,
            instance_id: self.instance_id.clone(),
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            topology: joins.then(|| word_count(self.topology_epoch)),
            process_id: joins.then(|| self.process.clone()),
            active_tasks: Some(ids(TaskRole::Active)),
            standby_tasks: Some(ids(TaskRole::Standby)),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        }
    }
}

fn tasks(role: TaskRole, ids: &[StreamsGroupHeartbeatResponseTaskIds]) -> TargetTasks {
    let each = ids.iter().flat_map(|id| {
        let task = |partition| TaskId { subtopology: id.subtopology_id.clone(), partition };
        id.partitions.iter().map(move |partition| (role, task(*partition)))
    });
    each.collect()
}

fn word_count(epoch: i32) -> StreamsGroupHeartbeatTopology {
    let internal =
        |name: &str| StreamsGroupHeartbeatTopicInfo { name: name.into(), ..Default::default() };
    StreamsGroupHeartbeatTopology {
        epoch,
        subtopologies: vec![
            StreamsGroupHeartbeatSubtopology {
                subtopology_id: "0".into(),
                source_topics: names(&["in"]),
                repartition_sink_topics: names(&["by-word"]),
                ..Default::default()
            },
            StreamsGroupHeartbeatSubtopology {
                subtopology_id: "1".into(),
                repartition_source_topics: vec![internal("by-word")],
                state_changelog_topics: vec![internal("counts")],
                ..Default::default()
            },
        ],
    }
}

struct World {
    group: StreamsGroup,
    topics: MetadataImage,
    settings: StreamsGroupSettings,
    now: ClockReading,
}

type Reply = Result<StreamsGroupHeartbeatResponse, ErrorCode>;

impl World {
    /// A group that does not wait for more members, with six tasks.
    fn new() -> Self {
        Self {
            group: StreamsGroup::new("g".into()),
            topics: topics(&[("in", 3), ("by-word", 3), ("counts", 3)]),
            settings: StreamsGroupSettings {
                standby_replicas: 1,
                initial_rebalance_delay: Duration::ZERO,
                ..Default::default()
            },
            now: ClockReading { instant: MonotonicTime(1000), wall: Timestamp(1000) },
        }
    }

    fn append(&mut self, records: &[CoordinatorRecord]) {
        self.group.apply(records);
        self.group.check_invariants();
    }

    fn decide(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> (Vec<CoordinatorRecord>, Reply) {
        let (now, caller) = (self.now, GroupRequestContext::default());
        let decision = self.group.heartbeat(now, &caller, request, &self.topics, &self.settings);
        let response = decision.response.map(|it| it.response).map_err(|rejected| rejected.code);
        (decision.records, response)
    }

    fn ask(&mut self, request: &StreamsGroupHeartbeatRequest) -> Reply {
        let (records, response) = self.decide(request);
        self.append(&records);
        response
    }

    fn beat(&mut self, client: &mut Client) -> StreamsGroupHeartbeatResponse {
        let response = self.ask(&client.request()).unwrap();
        client.epoch = response.member_epoch;
        if let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) {
            client.tasks = tasks(TaskRole::Active, active);
            client.tasks.extend(tasks(TaskRole::Standby, standby));
        }
        response
    }

    fn pass(&mut self, span_ms: u64) {
        let now = self.now.instant.plus(Duration::from_millis(span_ms));
        self.now = ClockReading { instant: now, wall: Timestamp(now.0.cast_signed()) };
        if self.group.deadline().is_some_and(|at| at <= now) {
            let records = self.group.tick(self.now, &self.topics, &self.settings);
            self.append(&records);
        }
    }

    /// Lets clients send heartbeats until they have their tasks.
    fn settle(&mut self, clients: &mut [Client]) {
        for _ in 0..20 {
            self.pass(100);
            clients.iter_mut().for_each(|client| _ = self.beat(client));
        }
        assert_eq!(self.group.state(), StreamsGroupState::Stable);
    }
}

/// Members that start together should not have to hand tasks and their state to each other.
#[test]
fn an_empty_group_waits_for_members_that_start_together() {
    let mut world = World::new();
    world.settings.initial_rebalance_delay = Duration::from_secs(3);
    let mut clients = ["a", "b", "c"].map(|id| Client::new(id, id));
    for client in &mut clients {
        world.beat(client);
        assert_eq!(client.tasks.len(), 0);
        world.pass(100);
    }
    world.pass(200);
    clients.iter_mut().for_each(|client| _ = world.beat(client));
    let shares: Vec<usize> = clients.iter().map(|client| client.tasks.len()).collect();
    assert_eq!(shares, [3, 3, 3]);
}

#[test]
fn a_group_that_waits_for_more_members_is_not_stable() {
    let mut world = World::new();
    world.settings.initial_rebalance_delay = Duration::from_secs(3);
    world.beat(&mut Client::new("a", "p"));
    assert_eq!(world.group.state(), StreamsGroupState::Assigning);
}

/// A modified application must be able to restart under its old name.
#[test]
fn a_new_topology_is_taken_once_the_old_members_are_gone() {
    let mut world = World::new();
    world.beat(&mut Client::new("old", "p"));
    let mut request = Client::new("new", "p").request();
    request.topology.as_mut().unwrap().subtopologies.truncate(1);
    assert_eq!(world.ask(&request), Err(ErrorCode::INVALID_REQUEST));
    world.pass(50_000);
    assert!(world.group.is_deserted());
    assert!(world.ask(&request).is_ok());
    assert_eq!(world.group.topology.as_ref().unwrap().subtopologies.len(), 1);
}

/// A thread must not get tasks of a topology that it does not have, nor stay idle forever.
#[test]
fn a_member_with_an_older_topology_has_no_tasks_until_it_is_alone() {
    let mut world = World::new();
    let mut new = Client { topology_epoch: 1, ..Client::new("new", "p") };
    let mut old = Client::new("old", "q");
    world.beat(&mut new);
    world.beat(&mut old);
    let mut clients = [new, old];
    world.settle(&mut clients);
    let [mut new, mut old] = clients;
    assert_eq!((new.tasks.len(), old.tasks.len()), (6, 0));
    new.epoch = -1;
    world.ask(&new.request()).unwrap();
    assert_eq!(world.ask(&old.request()), Err(ErrorCode::FENCED_MEMBER_EPOCH));
    old.epoch = 0;
    let mut clients = [old];
    world.settle(&mut clients);
    assert_eq!(clients[0].tasks.len(), 6);
}

/// A static member keeps its state across restarts, and two members cannot share an instance id.
#[test]
fn a_static_member_returns_to_its_tasks() {
    let mut world = World::new();
    let mut first = Client::named("a", "p");
    world.beat(&mut first);
    let mut second = Client::named("b", "p");
    assert_eq!(world.ask(&second.request()), Err(ErrorCode::UNRELEASED_INSTANCE_ID));
    second.epoch = first.epoch;
    assert_eq!(world.ask(&second.request()), Err(ErrorCode::FENCED_INSTANCE_ID));
    world.ask(&StreamsGroupHeartbeatRequest { member_epoch: -2, ..first.request() }).unwrap();
    second.epoch = 0;
    world.beat(&mut second);
    assert_eq!((&second.tasks, second.epoch), (&first.tasks, first.epoch));
    assert_eq!(second.tasks.len(), 6);
}

/// Two threads of one process must not open the same directory.
#[test]
fn a_static_member_that_returns_in_another_process_gets_no_task_that_is_there() {
    let mut world = World::new();
    let mut clients = [Client::named("a", "p"), Client::new("b", "q")];
    world.settle(&mut clients);
    let [first, _] = clients;
    world.ask(&StreamsGroupHeartbeatRequest { member_epoch: -2, ..first.request() }).unwrap();
    // The invariants are checked after each step.
    world.beat(&mut Client::named("c", "q"));
}

/// Otherwise the tasks would stall until the group next changes.
#[test]
fn a_member_that_missed_a_response_gets_its_tasks_again() {
    let mut world = World::new();
    world.settings.standby_replicas = 0;
    let mut clients = [Client::new("a", "p"), Client::new("b", "q")];
    world.settle(&mut clients);
    let [mut left, mut right] = clients;
    left.epoch = -1;
    world.ask(&left.request()).unwrap();
    world.pass(100);
    world.ask(&right.request()).unwrap();
    world.beat(&mut right);
    let active = right.tasks.iter().filter(|(role, _)| *role == TaskRole::Active).count();
    assert_eq!(active, 6);
}

/// Kafka Streams keeps the last status list, so it would fail over topics that now exist.
#[test]
fn a_member_is_notified_that_nothing_is_missing_any_more() {
    let mut world = World::new();
    world.topics = topics(&[]);
    let mut client = Client::new("a", "p");
    let statuses = world.beat(&mut client).status.unwrap();
    assert_eq!(statuses[0].status_code, StatusCode::MissingSourceTopics as i8);
    ["in", "by-word", "counts"].iter().for_each(|name| create(&mut world.topics, name, 3));
    world.pass(100);
    assert_eq!(world.beat(&mut client).status, Some(Vec::new()));
    assert_eq!(world.beat(&mut client).status, Some(Vec::new()));
}

/// A dead thread must not keep its tasks forever.
#[test]
fn a_member_whose_removal_was_not_written_is_removed_later() {
    let mut world = World::new();
    let mut client = Client::new("a", "p");
    world.beat(&mut client);
    client.epoch = -1;
    world.decide(&client.request()).1.unwrap();
    assert_eq!(world.group.member_count(), 1);
    world.pass(50_000);
    assert!(world.group.is_deserted());
}

/// The coordinator must not spin on a stale deadline.
#[test]
fn a_join_that_was_not_written_leaves_nothing_to_wait_for() {
    let mut world = World::new();
    world.settings.initial_rebalance_delay = Duration::from_secs(3);
    world.decide(&Client::new("a", "p").request()).1.unwrap();
    world.pass(50_000);
    assert_eq!(world.group.deadline(), None);
}
