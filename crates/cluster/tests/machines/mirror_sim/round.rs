//! A link's coordinator, which calls the planner as the broker does. Anything can happen between
//! its requests, and each of them can be its last.

use std::collections::BTreeMap;

use milena_cluster::configs::{ConfigResolver, StaticValues};
use milena_cluster::mirror::barrier::SourceEnd;
use milena_cluster::mirror::commands::{LinkChange, MirrorCommand};
use milena_cluster::mirror::ledger::{ReadOnlyFence, TopicLinkage};
use milena_cluster::mirror::plan::reading::{
    EndReading, GroupListing, LinkProgress, LinkageReading, LocalReading, LogStarts, SourceReading,
};
use milena_cluster::mirror::plan::{
    ChangeOutcome, Fence, FenceFailure, GroupChange, LinkPlanner, ownership,
};
use milena_cluster::mirror::view::LinkView;
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::{NodeId, Timestamp};

use super::PlantedBug;
use super::region::{CLUSTER_IDS, Group, LINK, PARTITIONS, Position, TOPICS, slot_of};
use super::world::{GROUPS, PRIVATE, QUEUE, World};

/// The groups of a cluster at one time.
pub type Snapshot = BTreeMap<&'static str, Group>;

#[derive(Default)]
pub struct Coordinator {
    pub planner: LinkPlanner<()>,
    /// The source's groups, by the time at which they were read.
    readings: BTreeMap<Timestamp, Snapshot>,
}

/// The coordinator has died.
struct Crash;

const SLOTS: std::ops::Range<usize> = 0..PARTITIONS.len();

impl World {
    pub fn round(&mut self, at: usize) {
        let Some(view) = self.regions[at].view.clone() else { return };
        let mut coordinator = std::mem::take(&mut self.coordinators[at]);
        coordinator.planner.begin_round(&view);
        self.trace(at, format_args!("a round begins"));
        let read = self.read_source(at, &view, &mut coordinator);
        let applied = read.and_then(|()| match coordinator.planner.is_busy(&view) {
            true => self.plan_and_apply(at, &view, &mut coordinator),
            false => Ok(()),
        });
        match applied {
            Ok(()) => self.coordinators[at] = coordinator,
            Err(Crash) => self.meet("coordinator replaced"),
        }
    }

    fn pass_time(&mut self, is_instant: bool) -> Result<(), Crash> {
        self.report.millis += 1;
        while self.is_eventful && self.rng.one_in(2) {
            self.step(is_instant);
        }
        if self.is_eventful && self.rng.one_in(100) { Err(Crash) } else { Ok(()) }
    }

    fn list_groups(&mut self, at: usize, has_all: bool) -> GroupListing {
        if self.is_eventful && self.rng.one_in(40) {
            let failure = Some("a group coordinator is offline".to_owned());
            let failure = failure.filter(|_| !self.has_bug(PlantedBug::OfflineGroupsOverlooked));
            return GroupListing { failure, ..GroupListing::default() };
        }
        let has_all = has_all && !self.has_bug(PlantedBug::CutSparesExcludedGroups);
        let groups = self.regions[at].groups.iter().filter(|(id, _)| has_all || **id != PRIVATE);
        let groups = groups.map(|(id, group)| {
            let mut listed = group.listed(*id == QUEUE);
            listed.has_members &= !self.has_bug(PlantedBug::MembersOverlooked);
            ((*id).to_owned(), listed)
        });
        GroupListing { groups: groups.collect(), ..GroupListing::default() }
    }

    /// The source's leader epoch, as the coordinator sees it.
    fn seen_epoch(&self, epoch: i32) -> i32 {
        if self.has_bug(PlantedBug::ElectionsOverlooked) { 0 } else { epoch }
    }

    fn read_ends(&self, at: usize, view: &LinkView) -> EndReading {
        let (region, source) = (&self.regions[at], &self.regions[1 - at]);
        let is_blind = self.has_bug(PlantedBug::NoBarrier) && !view.is_promoting();
        let slots = SLOTS.filter(|slot| view.topics[&region.key(*slot).topic_id].follows_offsets());
        let ends = slots.map(|slot| {
            let offset = if is_blind { 0 } else { source.logs[slot].len() as i64 };
            (
                region.key(slot),
                SourceEnd { offset, leader_epoch: self.seen_epoch(source.epoch(slot)) },
            )
        });
        EndReading { ends: ends.collect(), ..EndReading::default() }
    }

    fn read_source(
        &mut self,
        at: usize,
        view: &LinkView,
        Coordinator { planner, readings }: &mut Coordinator,
    ) -> Result<(), Crash> {
        if !self.are_connected {
            return Ok(());
        }
        let read_only = |fence: &Fence<'_>| ReadOnlyFence {
            cluster_id: CLUSTER_IDS[at].to_owned(),
            link: LINK.to_owned(),
            attempt: fence.attempt.id,
        };
        for fence in planner.promotions.fences_to_lift(view) {
            let release =
                MirrorCommand::Release { topics: Vec::new(), only: Some(read_only(&fence)) };
            self.regions[1 - at].command(&release).expect("a release");
            self.pass_time(false)?;
            self.regions[at].submit(fence.forget());
        }
        if view.link.is_paused {
            return Ok(());
        }
        for fence in planner.promotions.fences_to_place(view, None) {
            let topic_ids =
                fence.topics.iter().map(|it| it.entry.source.topic_id.clone()).collect();
            let place = MirrorCommand::Fence { topic_ids, fence: read_only(&fence) };
            let result = self.regions[1 - at].command(&place).map(|()| true);
            let failure = |why| FenceFailure { why, is_rejected: true };
            planner.promotions.note_fence(&fence, result.map_err(failure));
        }
        let early_ends = self.read_ends(at, view);
        self.pass_time(false)?;
        let (read_at, now) =
            (Timestamp(self.report.millis as i64), MonotonicTime(self.report.millis));
        let mut listing = self.list_groups(1 - at, false);
        readings.insert(read_at, self.regions[1 - at].groups.clone());
        self.pass_time(false)?;
        let GroupListing { groups: local, failure, .. } = self.list_groups(at, false);
        listing.failure = listing.failure.or(failure);
        self.pass_time(false)?;
        let (region, source) = (&self.regions[at], &self.regions[1 - at]);
        let linkage = TOPICS.into_iter().filter_map(|(name, _)| {
            Some((name.to_owned(), TopicLinkage::of(&source.image, source.topic_id(name))?))
        });
        let linkage = LinkageReading { linkage: linkage.collect(), ..LinkageReading::default() };
        let epochs = SLOTS.map(|slot| (region.key(slot), self.seen_epoch(source.epoch(slot))));
        let (epochs, has_all_partitions) = (epochs.collect(), true);
        let reading = SourceReading { read_at, now, listing, linkage, epochs, has_all_partitions };
        let observation = planner.observe(view, reading, &local);
        if !observation.outdated_notes.is_empty() {
            self.trace(at, format_args!("the notes {:?} go", observation.outdated_notes));
            let removed = observation.outdated_notes.clone();
            self.regions[at].submit(LinkChange::NoteCopied { added: Vec::new(), removed });
        }
        let is_reversing = self.regions[at].entry(0).is_some_and(|it| it.reversed_epoch.is_some());
        for (id, group) in &mut self.regions[at].groups {
            // A member that a round has seen may have a position that it has not committed.
            let seen = local.get(*id).filter(|it| it.has_members && !it.offsets.is_empty());
            // A reversal leaves a group to this cluster if the source has deleted it meanwhile.
            let is_released = is_reversing
                && !readings[&read_at].contains_key(id)
                && observation.outdated_notes.iter().any(|note| note.ends_with(id));
            group.has_run |= seen.is_some() || (is_released && !group.committed.is_empty());
        }
        self.pass_time(false)?;
        let ends = match self.has_bug(PlantedBug::EndsBeforeOffsets) {
            true => early_ends,
            false => self.read_ends(at, view),
        };
        let ends = observation.needs_ends.then_some((ends, MonotonicTime(self.report.millis)));
        planner.admit(view, observation, ends, Ok(None));
        Ok(())
    }

    fn plan_and_apply(
        &mut self,
        at: usize,
        view: &LinkView,
        Coordinator { planner, readings }: &mut Coordinator,
    ) -> Result<(), Crash> {
        self.pass_time(false)?;
        let progress: LinkProgress = SLOTS
            .map(|slot| {
                let mut progress = self.regions[at].progress(slot);
                progress.source_epoch = progress.source_epoch.map(|it| self.seen_epoch(it));
                (self.regions[at].key(slot), progress)
            })
            .collect();
        planner.release(view, &progress);
        self.pass_time(false)?;
        let has_all_groups = view.is_cut();
        let listing = match planner.needs_groups(view) {
            true => self.list_groups(at, has_all_groups),
            false => GroupListing::default(),
        };
        let listed = self.regions[at].groups.clone();
        let view = &self.regions[at].view.clone().expect("a link");
        let static_values = &StaticValues::new();
        let reading = LocalReading {
            progress: &progress,
            starts: Ok(LogStarts::new()),
            source_starts: Ok(LogStarts::new()),
            listing: &listing,
            has_all_groups,
            view,
            resolver: ConfigResolver { node: NodeId(1), static_values, image: &view.image },
            cluster_id: CLUSTER_IDS[at],
        };
        let plan = planner.plan(&reading);
        self.pass_time(true)?;
        if !plan.cuts.is_empty() {
            self.meet("tail found by its leader");
            self.regions[at].submit(LinkChange::Cut(plan.cuts.clone()));
        }
        let is_replaced = view.replaced_topics().contains(&self.regions[at].key(0).topic_id);
        self.add_notes(at, &plan.notes, is_replaced);
        let mut outcomes = Vec::new();
        for change in &plan.changes {
            self.pass_time(true)?;
            outcomes.push(self.change_group(at, view, change, is_replaced));
        }

        let before = planner.status().current_at;
        let conclusion = planner.conclude(&reading, plan, outcomes, None);
        let status = planner.status();
        if let Some(read_at) = status.current_at.filter(|it| Some(*it) != before) {
            let is_copied = |id: &str, slot: usize| {
                let key = self.regions[at].key(slot);
                view.topics[&key.topic_id].entry.phase.is_copying()
                    && progress[&key].stop.is_none()
                    && listing.groups.get(id).is_none_or(|it| !it.has_members)
            };
            self.check_copy(at, (&readings[&read_at], is_replaced), is_copied);
            *readings = readings.split_off(&read_at);
        }
        if !status.awaited.is_empty() {
            self.meet("members awaited");
        }
        for step in conclusion.steps {
            self.pass_time(true)?;
            self.trace(at, format_args!("{step:?}"));
            let was_mirror = self.regions[at].is_mirror();
            let is_reversal = matches!(step, LinkChange::FinishReversals(_));
            self.regions[at].submit(step);
            if is_reversal {
                self.meet("reversal");
            } else if was_mirror && !self.regions[at].is_mirror() {
                self.primary = at;
                self.meet("promotion");
                let source = &readings[&status.current_at.expect("a copy")];
                self.check_promotion(at, (source, &listed), &status);
            }
        }
        self.check_positions();
        Ok(())
    }

    fn add_notes(&mut self, at: usize, notes: &[String], is_replaced: bool) {
        for id in GROUPS.into_iter().filter(|id| notes.iter().any(|it| it.ends_with(id))) {
            self.trace(at, format_args!("the source owns {id}"));
            // A member that has started since the plan counts once a round sees it.
            let group = self.regions[at].groups.get_mut(id);
            group.into_iter().for_each(|it| it.has_run &= !is_replaced && it.member.is_none());
        }
        let (added, removed) = (notes.to_vec(), Vec::new());
        let region = &mut self.regions[at];
        region.submit(LinkChange::NoteCopied { added, removed });
        // A group that has never run here still has its note from before the reversal.
        let topic_id = region.key(0).topic_id;
        for (id, group) in region.groups.iter_mut().filter(|_| is_replaced) {
            group.has_run &= ownership::claim(&region.image, topic_id, id).is_none();
        }
    }

    fn change_group(
        &mut self,
        at: usize,
        view: &LinkView,
        change: &GroupChange,
        is_replaced: bool,
    ) -> ChangeOutcome {
        let id = GROUPS.into_iter().find(|id| *id == change.id).expect("a group");
        if self.regions[at].groups.get(id).is_some_and(|it| it.member.is_some()) {
            return ChangeOutcome::HasMembers;
        }
        if self.is_eventful && self.rng.one_in(20) {
            return match self.has_bug(PlantedBug::FailureOverlooked) {
                true => ChangeOutcome::Committed,
                false => ChangeOutcome::Failed("a timeout".to_owned()),
            };
        }
        let deleted = change.deleted.iter().map(|at| (slot_of(at), None));
        let set = change.offsets.iter().map(|(at, it)| (slot_of(at), Some(Position::of(it))));
        for (slot, mut new) in deleted.chain(set) {
            let key = self.regions[at].key(slot);
            let cut = view.topics[&key.topic_id].entry.pending_cut(key.partition.0);
            self.trace(at, format_args!("the link moves {id} to {new:?} in slot {slot}"));
            self.check_move(
                (at, id, slot),
                new.as_ref(),
                (cut.map(|it| it.offset as usize), is_replaced),
            );
            self.meet(match (&new, cut) {
                (None, _) => "offset deleted",
                (Some(_), Some(_)) => "group set back",
                (Some(_), None) => "offset copied",
            });
            let committed = &mut self.regions[at].groups.entry(id).or_default().committed;
            match (self.bug, committed.remove(&slot), &mut new) {
                (Some(PlantedBug::HigherOffsetWins), Some(old), Some(new)) if cut.is_none() => {
                    new.offset = new.offset.max(old.offset);
                }
                (Some(PlantedBug::CutKeepsFinishedRecords), Some(old), Some(new))
                    if cut.is_some() =>
                {
                    new.finished = old.finished;
                }
                _ => {}
            }
            committed.extend(new.map(|it| (slot, it)));
        }
        ChangeOutcome::Committed
    }

    /// Lets the mirrors and both coordinators work undisturbed.
    pub fn settle(&mut self) {
        (self.is_eventful, self.are_connected) = (false, true);
        for _ in 0..5 {
            for at in 0..2 {
                SLOTS.for_each(|slot| self.fetch(at, slot, usize::MAX));
                self.round(at);
            }
        }
    }
}
