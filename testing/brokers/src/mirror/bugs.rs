//! The rules of mirroring that a run can break, to show that its checks notice.

use milena_broker::server::MirrorBug;

#[derive(Clone, Copy, Debug)]
pub struct PlantedMirrorBug {
    pub name: &'static str,
    pub(super) switch: MirrorBug,
    /// Actions that reveal it with one node in each cluster.
    pub example: &'static str,
    /// How its violation begins.
    pub violates: &'static str,
}

const fn bug(
    name: &'static str,
    switch: MirrorBug,
    example: &'static str,
    violates: &'static str,
) -> PlantedMirrorBug {
    PlantedMirrorBug { name, switch, example, violates }
}

pub const BUGS: [PlantedMirrorBug; 7] = [
    bug("epoch-not-raised", MirrorBug::EpochNotRaised, "raise-epochs", "V4"),
    bug("begins-epoch", MirrorBug::BeginsEpoch, "repair", "liveness"),
    bug("no-barrier", MirrorBug::NoBarrier, "throttle,wait", "V5"),
    bug("no-abort", MirrorBug::NoAbort, "wait,failover", "V6"),
    bug("ids-from-zero", MirrorBug::IdsFromZero, "promote", "V6"),
    bug("appends-after-promotion", MirrorBug::AppendsAfterPromotion, "split,wait", "V3"),
    bug("topic-id-ignored", MirrorBug::TopicIdIgnored, "recreate,wait", "V1"),
];
