//! The steps of replicas and store, and the properties that must hold after each.
//!
//! Replication is one step, and the replication model checks its details. The high watermark stands
//! for the last stable offset. In a compacted topic, offset 0 is a value and offset 1 its
//! tombstone.

use stateright::{Model, Property};

use super::bucket::{Bucket, Manifest, Object};
use super::design::TierDesign;
use crate::check::DesignModel;

const AVAILABLE: &str = "every in-sync replica can serve every committed record";
const SAME_RECORDS: &str = "the bucket holds only records of the leader's log";
const OBJECTS_EXIST: &str = "every object in the manifest exists";
const MONOTONIC: &str = "the manifest's fence, log start and end never fall";
const STAYS_DELETED: &str = "no deleted key returns";
const SOME_REMOTE: &str = "a record is only in the bucket";
const SOME_ADOPTION: &str = "a leader restarts its log at the bucket's end";
const SOME_OLD_COMMIT: &str = "an old leader commits after an election";
const SOME_SWEEP: &str = "a sweep deletes an object";

/// The most commits that are under way at once.
const MAX_PENDING_COMMITS: usize = 2;

#[derive(Clone, Copy, Debug)]
pub struct TierScope {
    pub records: usize,
    pub epochs: u8,
    pub uploads: u8,
    pub commits: u8,
    pub is_compacted: bool,
}

#[derive(Clone, Debug)]
pub struct TierModel {
    pub design: TierDesign,
    pub scope: TierScope,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    /// The epoch of each record, including those that are only in the bucket.
    log: Vec<u8>,
    local_start: usize,
    /// The epoch in which it believes that it leads; 0 for a follower.
    epoch: u8,
    /// Its last stable offset as a leader.
    stable_end: usize,
    /// The manifest that it has last read as a leader.
    view: Manifest,
    /// An object that it has uploaded and not yet committed.
    uploaded: Option<Object>,
    /// Whether its cleaner has removed the value and the tombstone.
    is_cleaned: bool,
}

/// The replicas, the controller's view of them, and the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TierState {
    replicas: [Replica; 2],
    leader: usize,
    is_follower_in_sync: bool,
    /// Whether the leader was elected uncleanly and accepts no records yet.
    is_recovering: bool,
    bucket: Bucket,
    upload_count: u8,
    has_fallen: bool,
}

/// A state transition of the model. The number is a replica that believes that it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TierAction {
    Append,
    /// The follower copies the leader's log and joins the ISR.
    Replicate,
    /// The follower leaves the ISR, which commits the leader's log.
    Shrink,
    /// The follower becomes the leader, whether or not it is in sync.
    Elect,
    /// An uncleanly elected leader compares its log with the manifest.
    Recover,
    Read(usize),
    Claim(usize),
    Upload(usize),
    /// Uploads an empty replacement for the first record that compaction has left.
    Compact(usize),
    Commit(usize),
    Expire(usize),
    EndGeneration(usize),
    Sweep(usize),
    /// Any replica deletes the local records that it finds in the bucket.
    DeleteLocal(usize),
    CleanLocal(usize),
    /// One of the commits under way reaches the store.
    Apply(usize),
}

impl TierModel {
    fn step(&self, state: &mut TierState, action: TierAction) -> Option<()> {
        let (leader, follower) = (state.leader, 1 - state.leader);
        match action {
            TierAction::Append => {
                let replica = &mut state.replicas[leader];
                require(!state.is_recovering && replica.log.len() < self.scope.records)?;
                replica.log.push(replica.epoch);
                if !state.is_follower_in_sync {
                    replica.stable_end = replica.log.len();
                }
            }
            TierAction::Replicate => {
                require(!state.is_recovering)?;
                let (source, old) = (&state.replicas[leader], &state.replicas[follower]);
                let common = old.log.iter().zip(&source.log).take_while(|(a, b)| a == b).count();
                // A follower that cannot fetch what it lacks starts at the leader's local start.
                let local_start = match common < source.local_start {
                    true => source.local_start,
                    false => old.local_start.min(common),
                };
                let log = source.log.clone();
                state.replicas[leader].stable_end = log.len();
                state.replicas[follower] = Replica { log, local_start, ..Replica::default() };
                state.is_follower_in_sync = true;
            }
            TierAction::Shrink => {
                require(std::mem::take(&mut state.is_follower_in_sync))?;
                state.replicas[leader].stable_end = state.replicas[leader].log.len();
            }
            TierAction::Elect => {
                let epoch = state.replicas[leader].epoch + 1;
                require(epoch <= self.scope.epochs)?;
                let Replica { log, local_start, .. } = state.replicas[follower].clone();
                let stable_end = log.len();
                state.replicas[follower] =
                    Replica { log, local_start, epoch, stable_end, ..Replica::default() };
                state.leader = follower;
                let is_clean = std::mem::take(&mut state.is_follower_in_sync);
                state.is_recovering = !is_clean && self.design != TierDesign::BucketIgnored;
            }
            TierAction::Recover => self.recover(state)?,
            TierAction::DeleteLocal(index) => {
                let (replica, manifest) = (&mut state.replicas[index], &state.bucket.manifest);
                let end = match (self.design, replica.uploaded) {
                    (TierDesign::LocalDeletionBeforeCommit, Some(object)) => object.offset + 1,
                    _ => manifest.common_end(&replica.log),
                };
                replica.local_start = replica.local_start.max(end.min(replica.log.len()));
            }
            TierAction::CleanLocal(index) => {
                let replica = &mut state.replicas[index];
                require(
                    self.design == TierDesign::TombstoneDroppedLocally && replica.stable_end > 1,
                )?;
                replica.is_cleaned = true;
            }
            TierAction::Apply(index) => self.apply(state, index)?,
            TierAction::Read(index) => {
                require(state.replicas[index].epoch > 0)?;
                state.replicas[index].view = state.bucket.manifest.clone();
            }
            TierAction::Claim(index) => {
                let Replica { epoch, view, .. } = &state.replicas[index];
                require(view.fence < *epoch)?;
                let next =
                    Manifest { fence: *epoch, generation: view.generation + 1, ..view.clone() };
                self.send(&mut state.bucket, next)?;
            }
            TierAction::Upload(index)
            | TierAction::Compact(index)
            | TierAction::Commit(index)
            | TierAction::Expire(index)
            | TierAction::EndGeneration(index)
            | TierAction::Sweep(index) => self.write(state, index, action)?,
        }
        Some(())
    }

    /// `cluster::tier::reconcile`.
    fn recover(&self, state: &mut TierState) -> Option<()> {
        require(std::mem::take(&mut state.is_recovering))?;
        let replica = &mut state.replicas[state.leader];
        let manifest = match self.design {
            TierDesign::ReadWithoutClaim => &state.bucket.manifest,
            _ => Some(&replica.view).filter(|view| view.fence == replica.epoch)?,
        };
        if manifest.common_end(&replica.log) < manifest.objects.len() {
            replica.log = manifest.objects.iter().map(|object| object.epoch).collect();
            (replica.local_start, replica.stable_end) = (replica.log.len(), replica.log.len());
        }
        Some(())
    }

    /// The steps of `tier::TierWriter` after its claim, with `Manifest::apply`.
    fn write(&self, state: &mut TierState, index: usize, action: TierAction) -> Option<()> {
        let replica = &mut state.replicas[index];
        let mut next = replica.view.clone();
        require(replica.epoch > 0)?;
        if let TierAction::Sweep(_) = action {
            let own = u8::from(self.design == TierDesign::OwnGenerationSwept);
            let is_kept =
                |it: &Object| it.generation >= next.generation + own || next.listed().contains(it);
            state.bucket.objects.retain(is_kept);
            return Some(());
        }
        require(next.fence == replica.epoch)?;
        match action {
            TierAction::Upload(_) | TierAction::Compact(_) => {
                require(state.upload_count < self.scope.uploads)?;
                let mut object = match action {
                    TierAction::Upload(_) => self.next_object(replica)?,
                    _ => {
                        require(self.scope.is_compacted && next.objects.len() > 1)?;
                        let kept = next.listed().iter().find(|it| it.offset < 2 && !it.is_empty)?;
                        Object { is_empty: true, ..*kept }
                    }
                };
                (object.id, object.generation) = (state.upload_count, next.generation);
                state.upload_count += 1;
                state.bucket.objects.insert(object);
                replica.uploaded = Some(object);
                return Some(());
            }
            TierAction::Commit(_) => {
                let object =
                    replica.uploaded.take().filter(|it| it.generation == next.generation)?;
                match next.objects.get_mut(object.offset) {
                    Some(old) if object.is_empty => *old = object,
                    Some(_) => return None,
                    None => next.objects.push(object),
                }
            }
            TierAction::Expire(_) => {
                let object = *next.listed().first()?;
                next.log_start += 1;
                if self.design == TierDesign::ObjectDeletedBeforeEntry {
                    state.bucket.objects.remove(&object);
                }
            }
            _ => {
                let is_left =
                    |it: &Object| it.generation == next.generation && !next.listed().contains(it);
                require(state.bucket.objects.iter().any(is_left))?;
                next.generation += 1;
            }
        }
        self.send(&mut state.bucket, next)
    }

    fn next_object(&self, replica: &Replica) -> Option<Object> {
        let offset = replica.view.objects.len();
        require(replica.view.common_end(&replica.log) == offset && replica.local_start <= offset)?;
        require(offset < replica.stable_end || self.design == TierDesign::UnstableUpload)?;
        let (epoch, is_empty) = (*replica.log.get(offset)?, replica.is_cleaned && offset < 2);
        Some(Object { id: 0, generation: 0, offset, epoch, is_empty })
    }

    fn send(&self, bucket: &mut Bucket, mut next: Manifest) -> Option<()> {
        require(next.sequence < self.scope.commits && bucket.commits.len() < MAX_PENDING_COMMITS)?;
        next.sequence += 1;
        require(self.may_apply(&bucket.manifest, &next))?;
        bucket.commits.insert(next);
        Some(())
    }

    /// A commit whose condition has failed once can never succeed, so it is dropped at once.
    fn may_apply(&self, stored: &Manifest, next: &Manifest) -> bool {
        next.sequence == stored.sequence + 1 || self.design == TierDesign::UnconditionalCommit
    }

    fn apply(&self, state: &mut TierState, index: usize) -> Option<()> {
        let Bucket { manifest, commits, .. } = &mut state.bucket;
        let next = commits.iter().nth(index)?.clone();
        state.has_fallen |= next.fence < manifest.fence
            || next.log_start < manifest.log_start
            || next.objects.len() < manifest.objects.len();
        commits.retain(|other| *other != next && self.may_apply(&next, other));
        *manifest = next;
        Some(())
    }
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}

impl TierState {
    fn is_available(&self) -> bool {
        let manifest = &self.bucket.manifest;
        let is_served = |replica: &Replica| {
            replica.local_start <= manifest.log_start.max(manifest.common_end(&replica.log))
        };
        self.is_recovering
            || is_served(&self.replicas[self.leader])
                && (!self.is_follower_in_sync || is_served(&self.replicas[1 - self.leader]))
    }
}

impl Model for TierModel {
    type State = TierState;
    type Action = TierAction;

    fn init_states(&self) -> Vec<TierState> {
        let mut state = TierState { is_follower_in_sync: true, ..TierState::default() };
        state.replicas[0].epoch = 1;
        vec![state]
    }

    fn actions(&self, _: &TierState, actions: &mut Vec<TierAction>) {
        use TierAction as Action;
        actions.extend([Action::Append, Action::Replicate, Action::Shrink]);
        actions.extend([Action::Elect, Action::Recover]);
        let of_replica: [fn(usize) -> Action; 10] = [
            Action::Read,
            Action::Claim,
            Action::Upload,
            Action::Compact,
            Action::Commit,
            Action::Expire,
            Action::EndGeneration,
            Action::Sweep,
            Action::DeleteLocal,
            Action::CleanLocal,
        ];
        actions.extend(of_replica.into_iter().flat_map(|action| [action(0), action(1)]));
        actions.extend((0..MAX_PENDING_COMMITS).map(Action::Apply));
    }

    fn next_state(&self, state: &TierState, action: TierAction) -> Option<TierState> {
        let mut next = state.clone();
        self.step(&mut next, action)?;
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(AVAILABLE, |_, state: &TierState| state.is_available()),
            Property::always(SAME_RECORDS, |_, state: &TierState| {
                let (manifest, log) = (&state.bucket.manifest, &state.replicas[state.leader].log);
                state.is_recovering || manifest.common_end(log) == manifest.objects.len()
            }),
            Property::always(OBJECTS_EXIST, |_, state: &TierState| {
                state.bucket.manifest.listed().iter().all(|it| state.bucket.objects.contains(it))
            }),
            Property::always(MONOTONIC, |_, state: &TierState| !state.has_fallen),
            Property::always(STAYS_DELETED, |_, state: &TierState| {
                !matches!(state.bucket.manifest.listed(), [value, tombstone, ..]
                    if value.offset == 0 && !value.is_empty && tombstone.is_empty)
            }),
            Property::sometimes(SOME_REMOTE, |_, state: &TierState| {
                state.replicas.iter().all(|it| it.local_start > state.bucket.manifest.log_start)
            }),
            Property::sometimes(SOME_ADOPTION, |_, state: &TierState| {
                let replica = &state.replicas[state.leader];
                state.is_recovering
                    && replica.view.fence == replica.epoch
                    && replica.view.common_end(&replica.log) < replica.view.objects.len()
            }),
            Property::sometimes(SOME_OLD_COMMIT, |_, state: &TierState| {
                let epoch = state.replicas[state.leader].epoch;
                state.bucket.commits.iter().any(|it| it.fence < epoch && !it.objects.is_empty())
            }),
            Property::sometimes(SOME_SWEEP, |_, state: &TierState| {
                state.bucket.objects.len() < usize::from(state.upload_count)
            }),
        ]
    }
}

impl DesignModel for TierModel {
    const MODEL: &'static str = "tiered storage";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let TierScope { records, epochs, uploads, commits, is_compacted } = self.scope;
        let compacted = if is_compacted { ", compacted" } else { "" };
        format!(
            "{records} records, {epochs} epochs, {uploads} uploads, {commits} commits{compacted}"
        )
    }

    fn refuted_by(&self) -> Option<&'static str> {
        Some(match self.design {
            TierDesign::Correct => return None,
            TierDesign::UnconditionalCommit => MONOTONIC,
            TierDesign::LocalDeletionBeforeCommit => AVAILABLE,
            TierDesign::UnstableUpload
            | TierDesign::BucketIgnored
            | TierDesign::ReadWithoutClaim => SAME_RECORDS,
            TierDesign::ObjectDeletedBeforeEntry | TierDesign::OwnGenerationSwept => OBJECTS_EXIST,
            TierDesign::TombstoneDroppedLocally => STAYS_DELETED,
        })
    }
}
