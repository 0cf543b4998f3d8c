//! Two clusters, with what their applications and their operator can do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Arguments;

use milena_cluster::mirror::commands::{
    LinkChange, MirrorCommand, NewMirror, ReversedTopic, SourceShape, StoppedPartition,
};
use milena_cluster::mirror::ledger::{FenceMethod, ReadOnlyFence, SourceTopic};
use milena_cluster::mirror::plan::ownership;
use milena_cluster::mirror::progress::StopReason;
use milena_cluster::mirror::settings::LinkSettings;
use milena_protocol::ids::Uuid;
use milena_seeds::Rng;
use milena_seeds::simulation::Report;

use super::PlantedBug;
use super::region::{
    CLUSTER_IDS, INPUTS, LINK, OUTPUT, PARTITIONS, Position, Record, Region, TOPICS,
};
use super::round::Coordinator;

/// It writes an output for each input before it commits.
pub const PIPELINE: &str = "pipeline";
/// The share group.
pub const QUEUE: &str = "queue";
/// The links do not select it.
pub const PRIVATE: &str = "private";
pub const SEARCH: &str = "search";
pub const GROUPS: [&str; 5] = ["billing", PIPELINE, PRIVATE, QUEUE, SEARCH];

pub struct World {
    pub rng: Rng,
    pub bug: Option<PlantedBug>,
    pub report: Report,
    is_traced: bool,
    pub regions: [Region; 2],
    pub coordinators: [Coordinator; 2],
    /// The region that was promoted last.
    pub primary: usize,
    pub are_connected: bool,
    /// Whether anything happens between the stages of a round.
    pub is_eventful: bool,
    record_count: u32,
    /// The records that each group has received, in either cluster.
    pub received: BTreeMap<&'static str, BTreeSet<u32>>,
    /// The inputs whose output a reversal may remove, because it keeps the pipeline's own offset.
    pub excused: BTreeSet<u32>,
}

/// Borrows a region to change it, and the other one to read it.
pub fn split(regions: &mut [Region; 2], at: usize) -> (&mut Region, &Region) {
    let [first, second] = regions;
    if at == 0 { (first, second) } else { (second, first) }
}

fn settings() -> LinkSettings {
    let (bootstrap, excluded_groups) = ("other:9092".to_owned(), vec![PRIVATE.to_owned()]);
    LinkSettings { bootstrap, excluded_groups, ..LinkSettings::default() }
}

impl World {
    /// Region 1 mirrors the empty topics of region 0.
    pub fn new(seed: u64, bug: Option<PlantedBug>, is_traced: bool) -> Self {
        let mut world = Self {
            rng: Rng::new(seed),
            bug,
            report: Report::default(),
            is_traced,
            regions: [0, 1].map(Region::new),
            coordinators: Default::default(),
            primary: 0,
            are_connected: true,
            is_eventful: false,
            record_count: 0,
            received: BTreeMap::new(),
            excused: BTreeSet::new(),
        };
        world.regions[0].create_topics();
        let (link, source_cluster_id) = (LINK.to_owned(), CLUSTER_IDS[0].to_owned());
        let create = MirrorCommand::Create {
            link,
            settings: settings(),
            source_cluster_id,
            access_rank: None,
        };
        world.regions[1].command(&create).expect("a link");
        let mirrors = (200..).zip(TOPICS).map(|(id, (name, partitions))| NewMirror {
            name: name.to_owned(),
            shape: SourceShape {
                topic_id: Uuid::from_u128(id).to_string(),
                epochs: vec![0; partitions as usize],
            },
            source: world.source_topic(0, name),
            overrides: BTreeMap::new(),
        });
        let mirrors = mirrors.collect();
        world.regions[1].submit(LinkChange::Add(mirrors));
        world
    }

    fn source_topic(&self, at: usize, name: &str) -> SourceTopic {
        SourceTopic {
            cluster_id: CLUSTER_IDS[at].to_owned(),
            name: name.to_owned(),
            topic_id: self.regions[at].topic_id(name).to_string(),
            ..SourceTopic::default()
        }
    }

    pub fn trace(&mut self, at: usize, event: Arguments<'_>) {
        if self.is_traced {
            self.report.transcript.push(format!("{}: {event}", CLUSTER_IDS[at]));
        }
    }

    pub fn meet(&mut self, situation: &'static str) {
        *self.report.met.entry(situation).or_default() += 1;
    }

    pub fn has_bug(&self, bug: PlantedBug) -> bool {
        self.bug == Some(bug)
    }

    fn append(&mut self, at: usize, slot: usize, input: Option<u32>) {
        self.record_count += 1;
        let record = Record { id: self.record_count, epoch: self.regions[at].epoch(slot), input };
        self.regions[at].logs[slot].push(record);
    }

    pub fn produce(&mut self, at: usize, slot: usize, count: usize) {
        if self.regions[at].is_writable() {
            (0..count).for_each(|_| self.append(at, slot, None));
            self.trace(at, format_args!("{count} records are written to slot {slot}"));
        }
    }

    pub fn fetch(&mut self, at: usize, slot: usize, limit: usize) {
        let (region, source) = split(&mut self.regions, at);
        let before = region.logs[slot].len();
        region.fetch(self.are_connected.then_some(source), slot, limit);
        let end = region.logs[slot].len();
        if end != before {
            self.trace(at, format_args!("the mirror in slot {slot} ends at {end}"));
        }
    }

    /// What a broker does before a client moves a group.
    fn claim(&mut self, at: usize, id: &'static str) {
        let (is_planted, region) = (self.has_bug(PlantedBug::NoClaim), &mut self.regions[at]);
        let step = ownership::claim(&region.image, region.key(0).topic_id, id);
        step.iter().filter(|_| !is_planted).for_each(|step| region.apply(step));
        region.groups.entry(id).or_default().has_run = true;
    }

    /// Starts a member, which commits at once only where the group has no offset.
    pub fn start(&mut self, at: usize, id: &'static str) {
        let group = self.regions[at].groups.entry(id).or_default();
        if group.member.is_some() {
            return;
        }
        let is_new = group.committed.len() < INPUTS.len();
        group.member = Some(INPUTS.map(|slot| group.committed.entry(slot).or_default().offset));
        if is_new || id == QUEUE {
            self.claim(at, id);
        }
        self.trace(at, format_args!("{id} starts"));
    }

    pub fn stop(&mut self, at: usize, id: &'static str) {
        if self.regions[at].groups.get_mut(id).and_then(|it| it.member.take()).is_some() {
            self.trace(at, format_args!("{id} stops"));
        }
    }

    /// Lets a member receive some records. A share group may leave the first for later.
    pub fn consume(&mut self, at: usize, id: &'static str, slot: usize, count: usize) {
        let region = &self.regions[at];
        let Some(group) = region.groups.get(id) else { return };
        let Some(member) = group.member.filter(|_| id != PIPELINE || region.is_writable()) else {
            return;
        };
        let mut state = group.committed[&slot].clone();
        let first = if id == QUEUE { state.offset + self.rng.index(2) } else { member[slot] };
        let offsets = first..(first + count).min(region.logs[slot].len());
        for offset in offsets.clone() {
            let input = self.regions[at].logs[slot][offset].id;
            self.received.entry(id).or_default().insert(input);
            if id == PIPELINE {
                self.append(at, OUTPUT, Some(input));
            }
        }
        let group = self.regions[at].groups.get_mut(id).expect("a group");
        if id == QUEUE {
            state.finished.extend(offsets.clone());
            while state.finished.remove(&state.offset) {
                state.offset += 1;
            }
            group.committed.insert(slot, state);
        } else if let Some(member) = &mut group.member {
            member[slot] = member[slot].max(offsets.end);
        }
        self.trace(at, format_args!("{id} receives {offsets:?} of slot {slot}"));
    }

    pub fn commit(&mut self, at: usize, id: &'static str) {
        let group = self.regions[at].groups.get_mut(id).filter(|_| id != QUEUE);
        let Some((member, group)) = group.and_then(|it| Some((it.member?, it))) else { return };
        group.committed.extend(INPUTS.map(|slot| (slot, Position::at(member[slot]))));
        self.claim(at, id);
        self.trace(at, format_args!("{id} commits {member:?}"));
    }

    /// A consumer that no round sees as a member.
    pub fn run_briefly(&mut self, at: usize, id: &'static str, slot: usize, count: usize) {
        self.start(at, id);
        self.consume(at, id, slot, count);
        self.commit(at, id);
        self.stop(at, id);
    }

    /// Moves a stopped group back.
    pub fn seek(&mut self, at: usize, id: &'static str, slot: usize, offset: usize) {
        let group = self.regions[at].groups.get_mut(id).filter(|it| it.member.is_none());
        let Some(position) = group.and_then(|it| it.committed.get_mut(&slot)) else { return };
        *position = Position::at(offset.min(position.offset));
        self.claim(at, id);
        self.trace(at, format_args!("{id} is moved to {offset} in slot {slot}"));
    }

    pub fn delete_group(&mut self, at: usize, id: &'static str) {
        if self.regions[at].groups.get(id).is_some_and(|it| it.member.is_none()) {
            self.regions[at].groups.remove(id);
            self.trace(at, format_args!("{id} is deleted"));
        }
    }

    /// Elects another leader that lacks some of the cluster's own records. The cluster sets its
    /// groups back.
    pub fn elect(&mut self, at: usize, slot: usize, lost: usize) {
        let region = &mut self.regions[at];
        if !region.is_writable() {
            return;
        }
        // A foreign fence raises the leader epochs.
        let fence = ReadOnlyFence { cluster_id: "other".to_owned(), ..ReadOnlyFence::default() };
        let topic_ids = vec![region.key(slot).topic_id.to_string()];
        let release = MirrorCommand::Release { topics: Vec::new(), only: Some(fence.clone()) };
        for command in [MirrorCommand::Fence { topic_ids, fence }, release] {
            region.command(&command).expect("a writable topic");
        }
        let promoted = region.entry(slot).and_then(|it| it.phase.promotion()).map(|it| it.epoch);
        let log = &mut region.logs[slot];
        let own = log.iter().rev().take_while(|it| Some(it.epoch) >= promoted).count();
        let end = log.len() - lost.min(own);
        log.truncate(end);
        for group in region.groups.values_mut() {
            group.committed.entry(slot).and_modify(|it| *it = it.below(end));
            group.member.iter_mut().for_each(|it| it[slot] = it[slot].min(end));
        }
        self.trace(at, format_args!("after an election, slot {slot} ends at {end}"));
    }

    fn command(&mut self, at: usize, command: &MirrorCommand) -> Result<(), String> {
        let result = self.regions[at].command(command);
        self.trace(at, format_args!("{command:?}: {result:?}"));
        result
    }

    pub fn truncate(&mut self, at: usize, slot: usize) {
        let (progress, key) = (self.regions[at].progress(slot), self.regions[at].key(slot));
        let Some(StopReason::Diverged { offset }) = progress.stop else { return };
        let partitions = vec![StoppedPartition {
            topic_id: key.topic_id.to_string(),
            partition: key.partition.0,
            leader_epoch: progress.leader_epoch,
            offset,
            end_offset: progress.log_end_offset,
        }];
        self.command(at, &MirrorCommand::Truncate { link: LINK.into(), partitions })
            .expect("a cut");
        self.meet("truncation");
    }

    /// Pausing or resuming cancels a promotion.
    pub fn set_paused(&mut self, at: usize, is_paused: bool) {
        let (link, topics) = (LINK.to_owned(), Vec::new());
        let command = match is_paused {
            true => MirrorCommand::Pause { link, topics },
            false => MirrorCommand::Resume { link, topics },
        };
        if self.regions[at].is_mirror() {
            self.command(at, &command).expect("a link with mirrors");
        }
    }

    pub fn promote(&mut self, at: usize) {
        let (link, topics, fence) = (LINK.to_owned(), Vec::new(), FenceMethod::ReadOnly);
        if self.regions[at].is_mirror() {
            self.command(at, &MirrorCommand::Promote { link, topics, fence }).expect("a link");
        }
    }

    pub fn fail_over(&mut self, at: usize) -> Result<(), String> {
        let (link, topics, lags) = (LINK.to_owned(), Vec::new(), BTreeMap::new());
        let is_forced = self.has_bug(PlantedBug::FailoverAlwaysAccepted);
        if !self.regions[at].is_mirror() {
            return Ok(());
        }
        let result = self.command(at, &MirrorCommand::Failover { link, topics, lags, is_forced });
        self.meet(if result.is_ok() { "failover" } else { "failover rejected" });
        result.inspect(|()| self.primary = at)
    }

    /// Makes the former primary a mirror. Without `has_tails`, its leaders have to find them.
    pub fn reverse(&mut self, has_tails: bool) {
        let (at, primary) = (1 - self.primary, self.primary);
        let (region, source) = (&self.regions[at], &self.regions[primary]);
        if region.is_mirror() || !self.are_connected {
            return;
        }
        let topics = TOPICS.map(|(name, _)| {
            let slots = (0..PARTITIONS.len()).filter(|slot| PARTITIONS[*slot].0 == name);
            let tails = slots.clone().filter(|_| has_tails).map(|slot| {
                let (shared, end) = (region.shared_end(source, slot), region.logs[slot].len());
                (PARTITIONS[slot].1, shared as i64, end as i64)
            });
            let promotion = slots.clone().find_map(|slot| source.entry(slot)?.phase.promotion());
            ReversedTopic {
                topic_id: region.topic_id(name).to_string(),
                source: self.source_topic(primary, name),
                promoted_epoch: promotion.expect("the primary is promoted").epoch,
                source_epoch: slots.map(|slot| source.epoch(slot)).max().unwrap_or(0),
                tails: tails.collect(),
                ..ReversedTopic::default()
            }
        });
        for slot in INPUTS {
            if source.groups.get(PIPELINE).is_none_or(|it| !it.committed.contains_key(&slot)) {
                self.excused.extend(region.logs[slot].iter().map(|it| it.id));
            }
        }
        let (link, source_cluster_id) = (LINK.to_owned(), CLUSTER_IDS[primary].to_owned());
        let (settings, topics) = (settings(), topics.to_vec());
        let reverse =
            MirrorCommand::Reverse { link, settings, source_cluster_id, access_rank: None, topics };
        self.command(at, &reverse).expect("the other cluster was promoted last");
        let groups = self.regions[at].groups.values_mut();
        groups.for_each(|group| group.has_run = !group.committed.is_empty());
    }

    /// Lets one random thing happen. `is_instant` leaves out what takes a consumer longer than a
    /// coordinator needs from its plan to its commit.
    pub fn step(&mut self, is_instant: bool) {
        let (primary, secondary) = (self.primary, 1 - self.primary);
        let id = GROUPS[self.rng.index(GROUPS.len())];
        let (slot, count) = (self.rng.index(INPUTS.len()), 1 + self.rng.index(4));
        let strays = if id == SEARCH || !self.regions[secondary].is_mirror() { 2 } else { 12 };
        let (any, at) =
            (self.rng.index(2), if self.rng.one_in(strays) { secondary } else { primary });
        match self.rng.below(200) {
            0..30 => self.produce(any, slot, count),
            30..80 => {
                let slot = self.rng.index(PARTITIONS.len());
                self.fetch(secondary, slot, 2 * count);
                self.fetch(primary, slot, 0);
            }
            80..90 => self.start(at, id),
            90..110 => self.consume(any, id, slot, count),
            110..120 if !is_instant => self.commit(any, id),
            120..140 if !is_instant => self.stop(any, id),
            140..165 if !is_instant => self.run_briefly(at, id, slot, 2 * count),
            165..168 if !is_instant => self.seek(at, id, slot, count),
            168..171 if !is_instant && id != PIPELINE => self.delete_group(any, id),
            171..175 => self.elect(primary, slot, 2 * count - 2),
            175..180 => self.truncate(secondary, slot),
            180..186 => self.reverse(any == 0),
            186..188 => self.promote(secondary),
            188..190 => drop(self.fail_over(secondary)),
            190 => self.set_paused(secondary, count == 1),
            191..194 if self.regions[secondary].view.iter().any(|it| it.link.is_paused) => {
                self.set_paused(secondary, false);
            }
            194..200 => self.are_connected = count > 1 || any == 0,
            _ => {}
        }
        self.report.steps += 1;
        self.report.millis += 10;
        self.check_positions();
    }
}
