//! Starts a mix of clients on one topic, and checks their history.

use std::sync::Arc;
use std::time::Duration;

use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_seeds::Rng;

use super::foreign::ForeignClient;
use super::topic::{Readers, RecordTopic};
use super::{consumer, group, producer, transaction};
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::history::check::facts::HistoryIndex;
use crate::history::check::verdict::HistoryVerdict;
use crate::history::file;
use crate::history::operation::{ClientAction, ClientOperation, OperationOutcome};
use crate::report::verdict::Verdict;
use crate::retry::holds_within;
use crate::spec::Spec;
use crate::topic_names::TOPIC;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::progress::Progress;
use crate::workload::settings::ClientSettings;
use crate::workload::threads::ClientThreads;
use crate::workload::topics;

/// How long groups may take to read the last records.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);
const DRAIN_PAUSE: Duration = Duration::from_millis(100);

/// The options, whose defaults depend on the workload's name.
#[derive(Default)]
struct Mix {
    topic: String,
    partitions: u32,
    /// The replication factor, or 0 for that of the cluster.
    replicas: i16,
    /// Whether the topic stays out of the bucket.
    is_local: bool,
    /// Records per second, of all idempotent producers together.
    rate: u64,
    size: usize,
    compression: String,
    producers: usize,
    transactional_clients: usize,
    commits_offsets: bool,
    /// Consumers without a group.
    readers: usize,
    /// Groups, which use the classic and the consumer protocol in turn.
    groups: usize,
    members: u32,
    member_lifetime: Duration,
    has_java: bool,
    has_go: bool,
    /// Whether every record of an idempotent producer must be acknowledged.
    must_confirm_all: bool,
    /// Whether that needs an offset. librdkafka has none if a later batch confirms the record.
    needs_offsets: bool,
}

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let (suffix, rate, producers, transactional, readers, groups) = match spec.name() {
        "transactions" => ("transactions", 0, 0, 2, 1, 0),
        "groups" => ("groups", 50, 1, 0, 0, 2),
        _ => ("", 1_000, 4, 1, 1, 1),
    };
    let topic = format!("{TOPIC}-{}", spec.take("topic", suffix.to_owned())?);
    let mix = Mix {
        topic: topic.trim_end_matches('-').to_owned(),
        partitions: spec.take("partitions", 6)?,
        replicas: spec.take("replicas", 0)?,
        is_local: spec.take("local", false)?,
        rate: spec.take("rate", rate)?,
        size: spec.take("size", 100)?,
        compression: spec.take("compression", "none".to_owned())?,
        producers: spec.take("producers", producers)?,
        transactional_clients: spec.take("transactional", transactional)?,
        commits_offsets: spec.take("offsets", suffix == "transactions")?,
        readers: spec.take("readers", readers)?,
        groups: spec.take("groups", groups)?,
        members: spec.take("members", 2)?,
        member_lifetime: Duration::from_secs(spec.take("member-seconds", 30)?),
        has_java: spec.take("java", false)?,
        has_go: spec.take("go", false)?,
        must_confirm_all: spec.take("confirm-all", false)?,
        needs_offsets: spec.take("with-offsets", false)?,
    };
    let late_reader = Arc::new(Readers::new("the late reader"));
    Ok(Box::new(Records { mix, late_reader, ..Records::default() }))
}

#[derive(Default)]
struct Records {
    mix: Mix,
    foreign: Vec<ForeignClient>,
    topic: Option<Arc<RecordTopic>>,
    writers: ClientThreads,
    readers: ClientThreads,
    groups: Vec<Arc<Readers>>,
    /// Reads everything at the end, and in a soak also before it expires.
    late_reader: Arc<Readers>,
    progress: Progress,
}

impl Workload for Records {
    fn install(&mut self, tools: &TestEnvironment) -> RunResult {
        if self.mix.has_java {
            let class_path = packages::java_classes(tools, "records")?;
            self.foreign.push(ForeignClient::Java { class_path });
        }
        if self.mix.has_go {
            self.foreign
                .push(ForeignClient::Go { program: packages::go_program(tools, "records")? });
        }
        Ok(())
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let topic = Arc::new(self.create_topic(context)?);
        self.start_writers(&topic, Rng::new(context.seed));
        self.start_readers(&topic, context.retention);
        self.topic = Some(topic);
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.progress.laps()
    }

    fn stop(&mut self) -> RunResult {
        self.writers.stop()
    }

    fn finish(&mut self, context: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let topic = self.topic.take().ok_or("it has not started")?;
        if !consumer::catch_up(&topic, &self.late_reader)? {
            topic.report("the last read did not reach the end of every partition".to_owned());
        }
        let ends = self.late_reader.ends();
        holds_within(DRAIN_TIMEOUT, DRAIN_PAUSE, || self.groups.iter().all(|it| it.ends() == ends));
        self.readers.stop().unwrap_or_else(|error| topic.report(error.to_string()));
        let history = topic.history.take();
        let mut verdict = self.check(&history);
        verdict.violations.append(&mut topic.violations.lock());
        if !verdict.violations.is_empty() {
            file::write(&context.directory.join(format!("{}.history", topic.name)), &history)?;
        }
        Ok(verdict)
    }
}

impl Records {
    fn create_topic(&self, context: &WorkloadContext) -> RunResult<RecordTopic> {
        let mix = &self.mix;
        let mut topic = topics::describe(context, &mix.topic, mix.partitions);
        topic.configs.retain(|(key, _)| !(mix.is_local && topics::is_tier_config(key)));
        if mix.replicas > 0 {
            topic = topic.replication_factor(mix.replicas);
        }
        if let Some(retention) = context.retention {
            topic = topic.config("retention.ms", retention.as_millis().to_string());
        }
        topics::create(context, &topic)?;
        Ok(RecordTopic {
            name: mix.topic.clone(),
            partitions: mix.partitions,
            size: mix.size,
            compression: mix.compression.clone(),
            settings: ClientSettings::for_topic(context, &mix.topic)?,
            history: if mix.topic == TOPIC { context.recorder.clone() } else { Default::default() },
            violations: Default::default(),
        })
    }

    fn start_writers(&mut self, topic: &Arc<RecordTopic>, mut random: Rng) {
        let Mix { rate, producers, transactional_clients, commits_offsets, .. } = self.mix;
        let rate = rate.div_ceil((producers + self.foreign.len()).max(1) as u64);
        for _ in 0..producers {
            let (topic, sent) = (topic.clone(), self.progress.counter());
            self.writers.spawn(move |is_over| producer::run(&topic, rate, &sent, is_over));
        }
        for client in self.foreign.clone() {
            let (topic, sent) = (topic.clone(), self.progress.counter());
            self.writers.spawn(move |is_over| client.produce(&topic, rate, &sent, is_over));
        }
        for _ in 0..transactional_clients {
            let (topic, commits, random) = (topic.clone(), self.progress.counter(), random.fork());
            self.writers.spawn(move |is_over| {
                transaction::run(&topic, commits_offsets, random, &commits, is_over)
            });
        }
    }

    fn start_readers(&mut self, topic: &Arc<RecordTopic>, retention: Option<Duration>) {
        for topic in vec![topic.clone(); self.mix.readers] {
            self.readers.spawn(move |is_over| consumer::follow(&topic, is_over));
        }
        for protocol in ["classic", "consumer"].into_iter().cycle().take(self.mix.groups) {
            let group = self.add_group(protocol);
            for lifetime in (1..=self.mix.members).map(|it| self.mix.member_lifetime * it) {
                let (topic, group) = (topic.clone(), group.clone());
                self.readers.spawn(move |it| group::run(&topic, &group, protocol, lifetime, it));
            }
        }
        if let Some(client @ ForeignClient::Go { .. }) = self.foreign.last().cloned() {
            let (topic, group) = (topic.clone(), self.add_group("franz-go"));
            self.readers.spawn(move |is_over| client.consume(&topic, &group, is_over));
        }
        if let Some(retention) = retention {
            let (topic, late) = (topic.clone(), self.late_reader.clone());
            self.readers.spawn(move |it| consumer::read_late(&topic, &late, retention / 4, it));
        }
    }

    fn add_group(&mut self, kind: &str) -> Arc<Readers> {
        let name = format!("{}-{kind}-{}", self.mix.topic, self.groups.len());
        let group = Arc::new(Readers::new(name));
        self.groups.push(group.clone());
        group
    }

    fn check(&self, history: &[ClientOperation]) -> Verdict {
        let HistoryVerdict { acknowledged, unknown, failed, read, committed, findings, .. } =
            HistoryVerdict::of(history);
        let anomalies = findings.iter().filter(|(anomaly, _)| anomaly.is_violation());
        let mut violations: Vec<String> = anomalies
            .map(|(it, found)| {
                format!("{} {}: {}", found.count, it.name(), found.examples.join("; "))
            })
            .collect();
        let (facts, readers) = (HistoryIndex::of(history), self.groups.iter());
        violations.extend(readers.chain([&self.late_reader]).filter_map(|it| it.missed(&facts)));
        let is_missing =
            |it: &&ClientOperation| is_unconfirmed(it.outcome, &it.action, self.mix.needs_offsets);
        let unconfirmed = history.iter().filter(is_missing).count();
        if self.mix.must_confirm_all && unconfirmed > 0 {
            violations.push(format!("{unconfirmed} records lack an acknowledgement or its offset"));
        }
        let summary = format!(
            "{acknowledged} records acknowledged, {unknown} unknown, {failed} failed or aborted; \
             {committed} transactions; {read} reads"
        );
        Verdict { summary, violations }
    }
}

fn is_unconfirmed(outcome: OperationOutcome, action: &ClientAction, needs_offset: bool) -> bool {
    let ClientAction::Send(send) = action else { return false };
    outcome != OperationOutcome::Ok || needs_offset && send.offset.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::operation::{Offset, PartitionKey, RecordValue, SentRecord};

    #[test]
    fn an_acknowledgement_needs_an_offset_only_on_request() {
        let (key, value) = (PartitionKey(0), RecordValue(1));
        let send = |offset| ClientAction::Send(SentRecord { key, value, offset });
        assert!(!is_unconfirmed(OperationOutcome::Ok, &send(Some(Offset(0))), true));
        assert!(is_unconfirmed(OperationOutcome::Ok, &send(None), true));
        assert!(!is_unconfirmed(OperationOutcome::Ok, &send(None), false));
        assert!(is_unconfirmed(OperationOutcome::Info, &send(None), false));
    }
}
