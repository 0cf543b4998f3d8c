//! Simulates the members of a share group with lost messages, silence, changing subscriptions and
//! topics, a coordinator that dies, and share coordinators that are slow or fail. No member is
//! assigned a partition without a state, an added partition starts at its first record, and at the
//! end every partition has its readers.
//!
//! A seed determines the whole run: `SHARE_GROUP_SEEDS=N` runs that many, `SHARE_GROUP_SEED=S`
//! shows one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milena_cluster::coordinator::RequestTicket;
use milena_coordinators::group::{
    GroupRequest, GroupSettings, Reply, ShareStatesChange, ShareStatesEffect, ShareStatesReport,
};
use milena_protocol::api::share_group_heartbeat::ShareGroupHeartbeatResponse;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_seeds::Rng;
use milena_seeds::simulation::{self, Outcome, Report, quietly};

use super::share::{reported, share_heartbeat, share_join};
use super::world::{CoordinatorFixture, GROUP};
use crate::consumer_topics::Topics;

const SEEDS: u64 = 100;
const BAD_STEPS: usize = 150;
const MAX_MEMBERS: usize = 6;
const TIMEOUT_MS: u64 = 3_000;
/// The time allowed for recovery: a session timeout plus a few heartbeats.
const HEALING_MS: u64 = 90_000;
const SUBSCRIPTIONS: [&[&str]; 4] = [&["t"], &["t", "u"], &["u"], &["u", "v"]];

struct ShareConsumer {
    id: String,
    topics: &'static [&'static str],
    epoch: i32,
    read: BTreeSet<(Uuid, i32)>,
    next_at: u64,
    /// Whether its next request names its topics, although it does not join.
    says_all: bool,
    /// Its in-flight request, and the deadline for it.
    requested: Option<(RequestTicket, u64)>,
}

struct ShareGroupSimulation {
    rng: Rng,
    world: CoordinatorFixture,
    topics: Topics,
    consumers: Vec<ShareConsumer>,
    born: usize,
    states: BTreeSet<(Uuid, i32)>,
    /// The topics of which a member has been assigned a partition.
    begun: BTreeSet<Uuid>,
    /// State changes in progress, with their completion times.
    under_way: Vec<(u64, ShareStatesEffect)>,
    /// A planted bug: the share coordinators report states that they did not create.
    are_lying: bool,
    is_bad: bool,
    is_traced: bool,
    report: Report,
}

impl ShareGroupSimulation {
    fn new(seed: u64, are_lying: bool, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let topics = Topics::new(&[("t", 1 + rng.below(5) as i32), ("u", 1 + rng.below(3) as i32)]);
        let mut world = CoordinatorFixture::with_topics(GroupSettings::default(), &[]);
        world.topics = Arc::new(topics.image.clone());
        Self {
            rng,
            world,
            topics,
            consumers: Vec::new(),
            born: 0,
            states: BTreeSet::new(),
            begun: BTreeSet::new(),
            under_way: Vec::new(),
            are_lying,
            is_bad: true,
            is_traced,
            report: Report::default(),
        }
    }

    fn now(&self) -> u64 {
        self.world.elapsed_ms()
    }

    fn trace(&mut self, line: impl FnOnce() -> String) {
        if self.is_traced {
            let line = format!("{:>8} {}", self.now(), line());
            self.report.transcript.push(line);
        }
    }

    fn meet(&mut self, what: &'static str) {
        *self.report.met.entry(what).or_default() += 1;
        self.trace(|| what.to_owned());
    }

    fn goes_wrong(&mut self, per_mille: u64) -> bool {
        self.is_bad && self.rng.chance(per_mille)
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..BAD_STEPS {
            self.change();
            self.step()?;
        }
        self.is_bad = false;
        let healed_at = self.now() + HEALING_MS;
        while self.now() < healed_at {
            self.step()?;
        }
        self.check_healed()
    }

    fn change(&mut self) {
        let at = self.rng.below(self.consumers.len().max(1) as u64) as usize;
        let count = 1 + self.rng.below(6) as i32;
        match self.rng.below(30) {
            0..4 if self.consumers.len() < MAX_MEMBERS => {
                self.born += 1;
                let topics = self.rng.pick(&SUBSCRIPTIONS).copied().unwrap_or_default();
                self.consumers.push(ShareConsumer {
                    id: format!("m{}", self.born),
                    topics,
                    epoch: 0,
                    read: BTreeSet::new(),
                    next_at: self.now(),
                    says_all: false,
                    requested: None,
                });
            }
            4 if at < self.consumers.len() => {
                self.meet("died");
                self.consumers.remove(at);
            }
            5 if at < self.consumers.len() => {
                let consumer = self.consumers.remove(at);
                self.world.send_share(share_heartbeat(&consumer.id, -1));
                self.collect();
                self.meet("left");
            }
            6 => {
                self.meet("coordinator died");
                self.world.crash();
                for consumer in &mut self.consumers {
                    // Its response may have been lost with the connection.
                    consumer.says_all |= consumer.requested.take().is_some();
                }
                // The requested changes may still be applied, without any report.
                for (_, effect) in std::mem::take(&mut self.under_way) {
                    if self.rng.chance(500) {
                        self.perform(&effect, &BTreeMap::new());
                    }
                }
            }
            7 => {
                self.meet("topics changed");
                match self.rng.below(4) {
                    0 => self.topics.grow("v", count),
                    1 => self.topics.remove("u"),
                    2 => self.topics.grow("u", count),
                    _ => self.topics.grow("t", count),
                }
                self.world.topics = Arc::new(self.topics.image.clone());
            }
            8 => {
                let topics = self.rng.pick(&SUBSCRIPTIONS).copied().unwrap_or_default();
                if let Some(consumer) = self.consumers.get_mut(at) {
                    (consumer.topics, consumer.says_all) = (topics, true);
                    self.meet("resubscribed");
                }
            }
            9 => {
                let silence = self.rng.within(20_000, 60_000);
                let until = self.now() + silence;
                if let Some(consumer) = self.consumers.get_mut(at) {
                    consumer.next_at = until;
                    self.meet("fell silent");
                }
            }
            10 | 11 => {
                for group in self.world.unchecked().share_groups {
                    self.world.ask(GroupRequest::StartAddedPartitions(group));
                    self.collect();
                }
            }
            _ => {}
        }
    }

    fn collect(&mut self) {
        for effect in std::mem::take(&mut self.world.effects) {
            if let ShareStatesChange::Create { starts, .. } = &effect.change {
                let mut added = starts.iter().filter(|(key, _)| self.begun.contains(&key.topic_id));
                assert!(added.all(|(_, start)| *start == Some(Offset::ZERO)), "{starts:?}");
            }
            let takes = if self.goes_wrong(100) { 15_000 } else { 200 };
            let done_at = self.now() + self.rng.below(takes);
            self.under_way.push((done_at, effect));
        }
    }

    fn perform(
        &mut self,
        effect: &ShareStatesEffect,
        failed: &BTreeMap<TopicIdPartition, ErrorCode>,
    ) {
        let ShareStatesChange::Create { starts, .. } = &effect.change else { return };
        if !self.are_lying {
            let done = starts.keys().filter(|place| !failed.contains_key(*place));
            self.states.extend(done.map(|key| (key.topic_id, key.partition.0)));
        }
    }

    /// Handles the next event: a state change completes, or a member sends a heartbeat or reads a
    /// response.
    fn step(&mut self) -> Result<(), String> {
        self.report.steps += 1;
        let done_at = self.under_way.iter().map(|(at, _)| *at).min().unwrap_or(u64::MAX);
        let beats = self.consumers.iter().map(|consumer| match consumer.requested {
            Some((_, until)) => until.min(self.now() + 10),
            None => consumer.next_at,
        });
        let next = beats.enumerate().min_by_key(|(at, time)| (*time, *at));
        let (who, beats_at) = next.unwrap_or((0, self.now() + 1_000));
        let until = beats_at.min(done_at).max(self.now());
        self.world.pass(until - self.now());
        self.collect();
        if done_at <= beats_at {
            return self.finish_change(done_at);
        }
        match self.consumers.get(who).map(|consumer| consumer.requested) {
            Some(Some((ticket, until))) => self.look(who, ticket, until),
            Some(None) => {
                self.beat(who);
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn finish_change(&mut self, done_at: u64) -> Result<(), String> {
        let place = self.under_way.iter().position(|(at, _)| *at == done_at);
        let (_, effect) = self.under_way.remove(place.ok_or("no change is under way")?);
        let mut failed = BTreeMap::new();
        if self.goes_wrong(150)
            && let ShareStatesChange::Create { starts, .. } = &effect.change
        {
            self.meet("states failed");
            let some = starts.keys().filter(|_| self.rng.chance(600));
            failed.extend(some.map(|place| (*place, ErrorCode::COORDINATOR_NOT_AVAILABLE)));
        }
        self.perform(&effect, &failed);
        let report =
            GroupRequest::ShareStatesChanged(ShareStatesReport { group: GROUP.into(), failed });
        if self.goes_wrong(30) {
            self.meet("append refused");
            self.world.send_with_failing_appends(report);
        } else if self.world.ask(report) != Reply::ShareStatesChanged {
            return Err("a report has another answer".into());
        }
        self.collect();
        Ok(())
    }

    fn beat(&mut self, at: usize) {
        let (now, is_lost) = (self.now(), self.goes_wrong(60));
        let Some(consumer) = self.consumers.get_mut(at) else { return };
        if is_lost {
            consumer.next_at = now + TIMEOUT_MS;
            consumer.says_all = true;
            return self.meet("request lost");
        }
        let mut request = share_heartbeat(&consumer.id, consumer.epoch);
        if consumer.epoch == 0 || consumer.says_all {
            let names = share_join("", consumer.topics).subscribed_topic_names;
            request.subscribed_topic_names = names;
            consumer.says_all = false;
        }
        let ticket = self.world.send_share(request);
        if let Some(consumer) = self.consumers.get_mut(at) {
            consumer.requested = Some((ticket, now + TIMEOUT_MS));
        }
        self.collect();
    }

    fn look(&mut self, at: usize, ticket: RequestTicket, until: u64) -> Result<(), String> {
        let (now, is_lost) = (self.now(), self.goes_wrong(60));
        let response = self.world.share_response(ticket);
        let Some(consumer) = self.consumers.get_mut(at) else { return Ok(()) };
        match response {
            None if until > now => return Ok(()),
            None => {
                (consumer.requested, consumer.says_all) = (None, true);
                consumer.next_at = now;
                self.meet("gave up");
            }
            Some(_) if is_lost => {
                (consumer.requested, consumer.says_all) = (None, true);
                consumer.next_at = now + TIMEOUT_MS;
                self.meet("answer lost");
            }
            Some(response) => {
                consumer.requested = None;
                self.receive(at, &response)?;
            }
        }
        Ok(())
    }

    fn receive(&mut self, at: usize, response: &ShareGroupHeartbeatResponse) -> Result<(), String> {
        let now = self.now();
        let Some(consumer) = self.consumers.get_mut(at) else { return Ok(()) };
        let code = response.error_code;
        let line = format!("{} {} -> {response:?}", consumer.id, consumer.epoch);
        if !code.is_none() {
            consumer.epoch = 0;
            consumer.read.clear();
            consumer.next_at = now + 100;
            self.trace(|| line);
            self.meet(match code {
                ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::GROUP_ID_NOT_FOUND => "forgotten",
                ErrorCode::FENCED_MEMBER_EPOCH => "fenced",
                _ => return Err(format!("a member is refused with {code}")),
            });
            return Ok(());
        }
        if response.member_epoch < consumer.epoch {
            return Err(format!("the epoch of {} decreased", consumer.id));
        }
        consumer.epoch = response.member_epoch;
        consumer.next_at = now + u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        if let Some(read) = reported(response) {
            consumer.read = read.into_iter().collect();
            self.begun.extend(consumer.read.iter().map(|(topic, _)| *topic));
            if !consumer.read.is_subset(&self.states) {
                return Err(format!("{} reads a partition without a state", consumer.id));
            }
        }
        self.trace(|| line);
        Ok(())
    }

    /// Checks that every partition of a subscribed topic has a reader, and that members with the
    /// same subscription have equal shares.
    fn check_healed(&mut self) -> Result<(), String> {
        let mut expected = BTreeSet::new();
        let mut read = BTreeSet::new();
        for consumer in &self.consumers {
            let topics = consumer.topics.iter().filter_map(|name| self.topics.image.topic(name));
            let own: BTreeSet<(Uuid, i32)> = topics
                .flat_map(|topic| topic.partitions().map(|(index, _)| (topic.id(), index.0)))
                .collect();
            if consumer.read.is_empty() && !own.is_empty() {
                return Err(format!("{} reads nothing", consumer.id));
            }
            if !consumer.read.is_subset(&own) {
                return Err(format!("{} reads what it does not want", consumer.id));
            }
            read.extend(&consumer.read);
            expected.extend(own);
        }
        if read != expected {
            return Err(format!("{read:?} is read instead of {expected:?}"));
        }
        let shares = self.consumers.iter().map(|consumer| consumer.read.len());
        let (least, most) = (shares.clone().min().unwrap_or(0), shares.max().unwrap_or(0));
        let first = self.consumers.first().map(|consumer| consumer.topics);
        let is_uniform = self.consumers.iter().all(|consumer| Some(consumer.topics) == first);
        if is_uniform && most > least + 1 {
            return Err(format!("members read between {least} and {most} partitions"));
        }
        self.meet("healed");
        Ok(())
    }
}

fn run(seed: u64, are_lying: bool, is_traced: bool) -> Outcome {
    let mut simulation = ShareGroupSimulation::new(seed, are_lying, is_traced);
    let violation = quietly(|| simulation.run()).err();
    let millis = simulation.now();
    (Report { millis, ..simulation.report }, violation)
}

/// Also checks that no member reads a partition without a state.
#[test]
fn every_partition_of_a_share_group_has_a_reader_in_the_end() {
    let expected = [
        "answer lost",
        "append refused",
        "coordinator died",
        "died",
        "fell silent",
        "forgotten",
        "gave up",
        "healed",
        "left",
        "request lost",
        "resubscribed",
        "states failed",
        "topics changed",
    ];
    simulation::holds("SHARE_GROUP", SEEDS, |seed, traced| run(seed, false, traced), &expected);
}

#[test]
fn a_seed_gives_the_same_run_again() {
    simulation::repeats(|seed, traced| run(seed, false, traced));
}

#[cfg(feature = "long")]
#[test]
fn planted_bugs_are_found() {
    let is_found = simulation::finds("SHARE_GROUP", "states are not created", |seed, traced| {
        run(seed, true, traced)
    });
    assert!(is_found);
}
