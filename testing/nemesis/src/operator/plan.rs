//! The cluster and the operator's actions of a seed.

use std::path::Path;

use milena_seeds::Rng;

/// The topics, with one partition each.
pub(super) const TOPICS: [&str; 3] = ["plain", "transactional", "compacted"];
pub(super) const PLAIN: usize = 0;
pub(super) const TRANSACTIONAL: usize = 1;
pub(super) const COMPACTED: usize = 2;

/// Short timeouts, and background tasks that run many times in a run.
const SETTINGS: [&str; 21] = [
    "controller.listener.names=CONTROLLER",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "http.listeners=",
    "auto.create.topics.enable=false",
    "auto.leader.rebalance.enable=false",
    "milena.fault.detection.enable=false",
    "broker.session.timeout.ms=3000",
    "broker.heartbeat.interval.ms=1000",
    "replica.lag.time.max.ms=4000",
    "replica.socket.timeout.ms=3000",
    "request.timeout.ms=2000",
    "controller.quorum.request.timeout.ms=1000",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "log.retention.check.interval.ms=2000",
    "log.cleaner.backoff.ms=2000",
    "log.cleaner.dedupe.buffer.size=2097152",
    "log.cleaner.io.buffer.size=65536",
    "log.index.size.max.bytes=4096",
    "remote.log.manager.task.interval.ms=500",
];

const QUEUE_SETTINGS: [&str; 7] = [
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.max.delivery.count.limit=25",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Writes records, and begins or ends transactions.
    Write,
    /// Commits a transaction while a later one stays open.
    Interleave,
    Pause,
    /// Reads the topics, and compares them with the model.
    Verify,
    Flush,
    /// Switches tiering off.
    Off,
    On,
    Trim,
    /// Lets uploaded records leave the disks soon.
    ShortRetention,
    /// Returns to the default local retention, which keeps them.
    LongRetention,
    /// Runs a copy of a single node with the same bucket, and writes to both.
    Clone,
    /// Does so with a snapshot, which may start first, and then resolves the conflict.
    Snapshot,
    /// Writes to a snapshot of a healthy node and trims it. None of that may reach the original.
    Drill,
    /// Does so while the original is down, and then resolves the conflict. Only the records on the
    /// original's disk are safe.
    DrillWhileDown,
    /// Resolves a conflict with the bucket in favour of the cluster, as the manual describes.
    Resolve,
    /// Replaces the cluster with one that is restored from the bucket.
    Restore,
    /// Does so while the jobs of a new queue wait.
    RestoreQueue,
    /// Restarts nodes before the bucket's file system is mounted.
    EmptyMount,
    SlowStore,
    Outage,
    RejectDeletes,
    CorruptPuts,
    Kill,
    /// Sends SIGTERM.
    Stop,
    /// Puts a replica on every node, with a new preferred leader.
    AddReplicas,
    Reassign,
    /// Elects the preferred leaders.
    Elect,
}

/// Each action with its name and weight.
const ACTIONS: [(Action, &str, usize); 27] = [
    (Action::Write, "write", 0),
    (Action::Interleave, "interleave", 2),
    (Action::Pause, "pause", 0),
    (Action::Verify, "verify", 1),
    (Action::Flush, "flush", 2),
    (Action::Off, "off", 3),
    (Action::On, "on", 3),
    (Action::Trim, "trim", 2),
    (Action::ShortRetention, "short-retention", 2),
    (Action::LongRetention, "long-retention", 1),
    (Action::Clone, "clone", 1),
    (Action::Snapshot, "snapshot", 0),
    (Action::Drill, "drill", 0),
    (Action::DrillWhileDown, "drill-while-down", 0),
    (Action::Resolve, "resolve", 1),
    (Action::Restore, "restore", 3),
    (Action::RestoreQueue, "restore-queue", 0),
    (Action::EmptyMount, "empty-mount", 1),
    (Action::SlowStore, "slow-store", 1),
    (Action::Outage, "outage", 1),
    (Action::RejectDeletes, "reject-deletes", 1),
    (Action::CorruptPuts, "corrupt-puts", 1),
    (Action::Kill, "kill", 2),
    (Action::Stop, "stop", 1),
    (Action::AddReplicas, "add-replicas", 2),
    (Action::Reassign, "reassign", 2),
    (Action::Elect, "elect", 2),
];

/// An action on one topic, or on all of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) action: Action,
    topic: Option<usize>,
}

impl Step {
    pub(super) fn topics(self) -> impl Iterator<Item = usize> {
        (0..TOPICS.len()).filter(move |topic| self.topic.is_none_or(|only| only == *topic))
    }

    fn parse(text: &str) -> Option<Self> {
        let (name, topic) = match text.split_once(':') {
            Some((name, topic)) => (name, Some(TOPICS.iter().position(|it| *it == topic)?)),
            None => (text, None),
        };
        ACTIONS.iter().find(|it| it.1 == name).map(|it| Self { action: it.0, topic })
    }
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(ACTIONS.iter().find(|it| it.0 == self.action).map_or("", |it| it.1))?;
        self.topic.map_or(Ok(()), |topic| write!(f, ":{}", TOPICS[topic]))
    }
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// The first node is also the controller.
    pub nodes: usize,
    /// Whether the topics start with a replica on every node, instead of with one.
    pub(super) is_replicated: bool,
    /// `milena.tier.wait.for.store`.
    waits_for_store: bool,
    /// `milena.tier.upload.interval.ms`.
    upload_interval_ms: u64,
    /// `retention.ms` of the plain topic.
    pub(super) retention_ms: Option<i64>,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    /// Whether new replicas skip what is uploaded. A reassignment could then remove the last disk
    /// that has a record, which switching tiering off rightly deletes.
    pub(super) fn skips_uploaded(&self) -> bool {
        self.seed % 3 == 1 && self.steps.iter().all(|step| step.action != Action::Reassign)
    }

    /// The remainders of the seed select the cluster, so that consecutive seeds cover every kind.
    /// A list of `actions` such as `write,off:plain,restore` replaces those of the seed.
    ///
    /// # Errors
    /// If an action or a topic is unknown.
    pub fn new(seed: u64, actions: Option<&str>) -> Result<Self, String> {
        let nodes = [1, 2, 1, 3][(seed % 4) as usize];
        let parse = |text| Step::parse(text).ok_or_else(|| format!("no such action: {text}"));
        Ok(Self {
            seed,
            nodes,
            is_replicated: seed % 8 >= 4,
            waits_for_store: !seed.is_multiple_of(3),
            upload_interval_ms: if seed % 7 >= 5 { 3_000 } else { 500 },
            retention_ms: (seed % 5 == 4).then_some(8_000),
            steps: match actions {
                Some(actions) => actions.split(',').map(parse).collect::<Result<_, _>>()?,
                None => random_steps(&mut Rng::new(seed), nodes),
            },
        })
    }

    /// Returns the settings of a node, but for those of the store. Its addresses are those for
    /// clients and for the quorum.
    pub fn node_settings(
        &self,
        node: usize,
        [bound, advertised]: [&[String; 2]; 2],
        voter: &str,
        data: &Path,
    ) -> Vec<String> {
        let listeners = |[clients, quorum]: &[String; 2]| match node {
            0 => format!("PLAINTEXT://{clients},CONTROLLER://{quorum}"),
            _ => format!("PLAINTEXT://{clients}"),
        };
        let own = [
            format!("process.roles={}", if node == 0 { "broker,controller" } else { "broker" }),
            format!("node.id={}", node + 1),
            format!("controller.quorum.voters=1@{voter}"),
            format!("listeners={}", listeners(bound)),
            format!("advertised.listeners={}", listeners(advertised)),
            format!("log.dirs={}", data.display()),
            format!("milena.tier.wait.for.store={}", self.waits_for_store),
            format!("milena.tier.upload.interval.ms={}", self.upload_interval_ms),
            format!("follower.fetch.last.tiered.offset.enable={}", self.skips_uploaded()),
        ];
        let has_queue = self.steps.iter().any(|step| step.action == Action::RestoreQueue);
        let common = SETTINGS.into_iter().chain(QUEUE_SETTINGS.into_iter().filter(|_| has_queue));
        own.into_iter().chain(common.map(str::to_owned)).collect()
    }
}

/// Uses only some kinds of action, so that the long sequences of a few kinds occur too.
fn random_steps(rng: &mut Rng, nodes: usize) -> Vec<Step> {
    let mut kinds = vec![Action::Flush];
    let toggles = rng.one_in(2);
    for (action, _, weight) in ACTIONS {
        let is_used = match action {
            Action::Off | Action::On => toggles,
            Action::Clone => nodes == 1 && rng.one_in(2),
            Action::Snapshot | Action::Drill | Action::DrillWhileDown => false,
            Action::RestoreQueue => false,
            Action::AddReplicas | Action::Reassign | Action::Elect => nodes > 1 && !rng.one_in(3),
            _ => rng.one_in(2),
        };
        kinds.extend(std::iter::repeat_n(action, if is_used { weight } else { 0 }));
    }
    let all = |action| Step { action, topic: None };
    let mut steps = vec![all(Action::Write)];
    steps.extend(rng.one_in(2).then_some(all(Action::ShortRetention)));
    for _ in 0..rng.within(6, 12) {
        let topic = rng.one_in(4).then(|| rng.index(TOPICS.len()));
        steps.push(Step { action: kinds[rng.index(kinds.len())], topic });
        steps.extend(rng.chance(600).then_some(all(Action::Write)));
        steps.extend(rng.chance(400).then_some(all(Action::Pause)));
    }
    for step in steps.iter_mut().filter(|step| step.action == Action::Clone) {
        step.action = if rng.one_in(3) { Action::Snapshot } else { Action::Clone };
    }
    steps
}
