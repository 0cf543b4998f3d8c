//! Which log wins when the last eligible replica has lost records: `replica::comparison`.

use super::design::ReplicationDesign;
use super::replica::Replica;
use crate::log::Log;

pub(super) fn best_log(design: ReplicationDesign, replicas: &[Replica]) -> Option<Log> {
    let committed = |it: &Replica| it.log.prefix(it.high_watermark);
    let order = |log: Log| (log.last_epoch(), log.end_offset());
    let is_outdated = |it: &Replica| {
        let mut known = replicas.iter().map(committed);
        known.any(|log| order(log) > order(committed(it)) && !it.log.starts_with(&log))
    };
    let heeds_high_watermarks = design != ReplicationDesign::LastEpochWins;
    let candidates = replicas.iter().filter(|it| !(heeds_high_watermarks && is_outdated(it)));
    let rank = |it: &&Replica| match design {
        ReplicationDesign::LastEpochWins | ReplicationDesign::HighWatermarkDecides => order(it.log),
        ReplicationDesign::LongestWins => (0, it.log.end_offset()),
        _ => (it.log.last_epoch().max(it.followed_epoch), it.log.end_offset()),
    };
    let mut best = candidates.clone().max_by_key(rank)?.log;
    let extensions = |best: Log| {
        let is_sought = design != ReplicationDesign::ShortPrefixWins;
        candidates
            .clone()
            .filter(move |it| is_sought && it.log != best && it.log.starts_with(&best))
    };
    while let Some(longer) = extensions(best).max_by_key(rank) {
        best = longer.log;
    }
    Some(best)
}

/// Whether the best log has the acknowledged records, whatever the two replicas other than `intact`
/// have lost, and whether or not that one remembers its high watermark.
pub(super) fn survives_any_damage(
    design: ReplicationDesign,
    replicas: &[Replica],
    intact: usize,
    acknowledged: &Log,
) -> bool {
    let [good, second, third] = [0, 1, 2].map(|step| &replicas[(intact + step) % 3]);
    let mut forgetful = good.clone();
    forgetful.high_watermark = 0;
    [good, &forgetful].into_iter().all(|good| {
        remains(second).all(|second| {
            remains(third).all(|third| {
                // The last of equal logs wins.
                let best = best_log(design, &[good.clone(), second.clone(), third]);
                best.is_some_and(|log| log.starts_with(acknowledged))
            })
        })
    })
}

/// What damage can leave of a replica: any prefix of its log, with or without its followed epoch.
fn remains(replica: &Replica) -> impl Iterator<Item = Replica> {
    (0..=replica.log.end_offset()).flat_map(move |kept| {
        [replica.followed_epoch, 0].map(|followed_epoch| {
            let mut replica = replica.clone();
            replica.truncate(kept);
            replica.followed_epoch = followed_epoch;
            replica
        })
    })
}
