//! The first state, and the properties that must hold after each step.
//!
//! Epochs say nothing about records that a source has deleted, so logs are compared only from the
//! highest log start on.

use milena_cluster::mirror::epochs;
use milena_cluster::mirror::role::WriteAccess;
use milena_protocol::ids::LeaderEpoch;
use stateright::{Model, Property};

use super::cluster::Cluster;
use super::design::{
    EPOCH_AHEAD, FOLLOWS, KEPT, MirrorScope, NO_GAP, NOTHING_LOST, ONE_WRITER, REPLICAS_AGREE,
    SAME_BATCHES, STOPS_RIGHTLY,
};
use super::replica::{Replica, index};
use super::steps::{MirrorAction, MirrorModel, MirrorState};
use crate::check::DesignModel;

const SOME_CUT: &str = "a mirror copies again after a cut";
const SOME_MISSED_CUT: &str = "a follower is away through a whole cut";
const SOME_LAST_PROMOTION: &str = "the last switch can be a promotion with records";

impl MirrorState {
    fn has_committed_records(&self, cluster: &Cluster) -> bool {
        let offsets = || self.deleted_end..cluster.committed.len();
        let has_all =
            |it: &Replica| offsets().all(|at| it.records.get(at) == cluster.committed.get(at));
        cluster.in_sync().all(has_all)
    }

    fn do_replicas_agree(&self, cluster: &Cluster) -> bool {
        let Cluster { leader, follower: Some(follower), .. } = cluster else { return true };
        let is_current = cluster.is_follower_in_sync || follower.followed_epoch == cluster.epoch;
        let mut offsets = self.deleted_end..leader.high_watermark.min(follower.end());
        !is_current || offsets.all(|at| leader.records[at] == follower.records[at])
    }
}

impl Model for MirrorModel {
    type State = MirrorState;
    type Action = MirrorAction;

    fn init_states(&self) -> Vec<MirrorState> {
        let [mut source, mut mirror] = self.scope.has_follower.map(|has_follower| Cluster {
            follower: has_follower.then(Replica::default),
            is_follower_in_sync: has_follower,
            ..Cluster::default()
        });
        source.lead(0, self.design);
        mirror.access = WriteAccess::Mirror;
        let raised = epochs::raised(LeaderEpoch(0), LeaderEpoch(0));
        mirror.lead(raised.unwrap_or_default().0, self.design);
        let (clusters, left) = ([source, mirror], self.scope);
        vec![MirrorState { clusters, left, deleted_end: 0, promised: None, violated: None }]
    }

    fn actions(&self, _: &MirrorState, actions: &mut Vec<MirrorAction>) {
        use MirrorAction as Action;
        actions.extend([Action::Leap, Action::Copy, Action::Raise, Action::Cut, Action::FinishCut]);
        actions.extend([Action::Fence, Action::Reach, Action::Open]);
        actions.extend([Action::FailOver, Action::Reverse]);
        let of_cluster: [fn(usize) -> Action; 7] = [
            Action::Write,
            Action::Replicate,
            Action::Shrink,
            Action::Elect,
            Action::ElectUncleanly,
            Action::Delete,
            Action::ReplayCut,
        ];
        actions.extend(of_cluster.into_iter().flat_map(|action| [action(0), action(1)]));
    }

    fn next_state(&self, state: &MirrorState, action: MirrorAction) -> Option<MirrorState> {
        let mut next = state.violated.is_none().then(|| state.clone())?;
        self.step(&mut next, action)?;
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        type State = MirrorState;
        let mut properties = vec![
            Property::always(SAME_BATCHES, |_, it: &State| it.violated != Some(SAME_BATCHES)),
            Property::always(NO_GAP, |_, it: &State| it.violated != Some(NO_GAP)),
            Property::always(ONE_WRITER, |_, it: &State| it.violated != Some(ONE_WRITER)),
            Property::always(NOTHING_LOST, |_, it: &State| it.violated != Some(NOTHING_LOST)),
            Property::always(FOLLOWS, |_, it: &State| it.violated != Some(FOLLOWS)),
            Property::always(STOPS_RIGHTLY, |_, it: &State| it.violated != Some(STOPS_RIGHTLY)),
            Property::always(EPOCH_AHEAD, |_, state: &State| {
                state.clusters.iter().all(|cluster| {
                    let mut replicas = cluster.follower.iter().chain([&cluster.leader]);
                    replicas.all(|it| it.latest_epoch() <= Some(LeaderEpoch(cluster.epoch)))
                })
            }),
            Property::always(KEPT, |_, state: &State| {
                state.violated != Some(KEPT)
                    && state.clusters.iter().all(|it| state.has_committed_records(it))
            }),
            Property::always(REPLICAS_AGREE, |_, state: &State| {
                state.clusters.iter().all(|it| state.do_replicas_agree(it))
            }),
        ];
        let MirrorScope { has_follower, unclean_elections, absences, switches, .. } = self.scope;
        if unclean_elections > 0 || switches > 1 {
            properties.push(Property::sometimes(SOME_CUT, |_, state: &State| {
                let mirror = &state.clusters[1];
                let has_copied =
                    mirror.cut.is_some_and(|it| mirror.leader.end() > index(it.offset));
                mirror.is_mirror() && has_copied
            }));
        }
        // An unclean election of the source's follower takes an absence too.
        let misses_truncation =
            has_follower[1] && unclean_elections > 0 && absences > u8::from(has_follower[0]);
        if misses_truncation || (has_follower[0] && switches > 1 && absences > 0) {
            properties.push(Property::sometimes(SOME_MISSED_CUT, |_, state: &State| {
                let Cluster { cut, is_cut_pending, follower, .. } = &state.clusters[1];
                cut.zip(follower.as_ref()).is_some_and(|(cut, follower)| {
                    let LeaderEpoch(epoch) = cut.leader_epoch;
                    let has_tail = follower.end() > index(cut.offset);
                    !is_cut_pending && has_tail && follower.followed_epoch < epoch
                })
            }));
        }
        if switches > 0 {
            properties.push(Property::sometimes(SOME_LAST_PROMOTION, |_, state: &State| {
                state.left.switches == 1 && state.promised.as_ref().is_some_and(|it| !it.is_empty())
            }));
        }
        properties
    }
}

impl DesignModel for MirrorModel {
    const MODEL: &'static str = "mirroring";

    fn design(&self) -> String {
        format!("{:?}", self.design)
    }

    fn scope(&self) -> String {
        let scope = self.scope;
        let [source, mirror] = scope.has_follower.map(|has_follower| 1 + u8::from(has_follower));
        let events = [
            (scope.records, "records"),
            (scope.elections, "elections"),
            (scope.unclean_elections, "unclean"),
            (scope.absences, "absences"),
            (scope.deletions, "deletions"),
            (scope.leaps, "leaps"),
            (scope.switches, "switches"),
        ];
        let mut parts = vec![format!("{source} + {mirror} replicas")];
        let possible = events.iter().filter(|(count, _)| *count > 0);
        parts.extend(possible.map(|(count, name)| format!("{count} {name}")));
        parts.extend(scope.has_checksums.then(|| "checksums".to_owned()));
        parts.join(", ")
    }

    fn refuted_by(&self) -> Option<&'static str> {
        self.design.refuted_by()
    }
}
