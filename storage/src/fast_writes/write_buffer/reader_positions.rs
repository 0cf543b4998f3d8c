//! Decides from the positions of a busy log's readers whether it needs the page cache.
//!
//! The buffer holds a few seconds of records, and a reader that needs older ones shares the disk
//! with the producers. So the log must change paths while the reader is still away: a reader counts
//! at its last position until it returns, is replaced, or has been silent for minutes.

use std::net::SocketAddr;

use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};

/// Further readers count only in place of one that is ahead of them.
const MAX_READERS: usize = 256;
/// The number of reviews without a lagging reader after which the log bypasses the page cache.
const CALM_REVIEWS: u8 = 30;
/// Positions are kept for this long after the log was last busy.
const BUSY_SECONDS: u32 = 60;
/// Below this speed, in bytes per second, bypassing saves less than a fifth of a core.
const FAST_DISK: f64 = 250e6;

/// Tells the readers of a log apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReaderId {
    /// A consumer, by the client's end of its connection.
    Consumer(SocketAddr),
    /// A follower.
    Follower(NodeId),
    /// A service of this node, by its name.
    Service(&'static str),
}

/// A log and its disk at a review, which takes place about once a second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogSample {
    /// In seconds of the environment's clock.
    pub(crate) now: u32,
    pub(crate) epoch: Option<LeaderEpoch>,
    pub(crate) start: Offset,
    pub(crate) end: Offset,
    pub(crate) size_bytes: u64,
    pub(crate) disk_bytes_per_second: f64,
}

/// Which readers keep a log in the page cache. A volume whose limit has not been reached yet looks
/// fast, so the values for a fast disk cover a pause or a restart too.
struct LagRules {
    /// A reader lags if it has not reached the log's end of this many reviews ago.
    lag_reviews: usize,
    /// A reader is forgotten after this time without a read.
    silent_seconds: u32,
    /// A reader that is further behind is left to the disk.
    reach_bytes: u64,
}

impl LagRules {
    fn for_disk(bytes_per_second: f64) -> Self {
        match bytes_per_second >= FAST_DISK {
            true => Self { lag_reviews: 2, silent_seconds: 60, reach_bytes: 4 << 30 },
            false => Self { lag_reviews: 1, silent_seconds: 300, reach_bytes: 64 << 30 },
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Reader {
    id: ReaderId,
    /// The first offset that it still needs.
    offset: Offset,
    read_at: u32,
    /// Whether a new reader has begun near its position since its last read.
    is_replaced: bool,
}

#[derive(Debug)]
pub(super) struct ReaderPositions {
    readers: Vec<Reader>,
    /// The latest time that it was given. A read looks at no clock.
    now: u32,
    busy_at: u32,
    /// The log's latest leader epoch at the last review.
    epoch: Option<LeaderEpoch>,
    /// The log's ends at the last reviews, the latest first.
    ends: [Offset; 2],
    /// Readers below this offset do not count.
    reach_start: Offset,
    /// The number of reviews for which the log still needs the page cache.
    cached_reviews: u8,
}

impl ReaderPositions {
    /// Creates those of a log that is busy `now`.
    pub(super) fn new(now: u32) -> Self {
        let (readers, ends) = (Vec::new(), [Offset::NONE; 2]);
        Self {
            readers,
            now,
            busy_at: now,
            epoch: None,
            ends,
            reach_start: Offset(0),
            cached_reviews: 0,
        }
    }

    pub(super) fn note_busy(&mut self, now: u32) {
        (self.now, self.busy_at) = (now, now);
    }

    /// Whether the log is too slow for the buffer, so that its readers do not matter.
    pub(super) fn is_obsolete(&self) -> bool {
        self.now.saturating_sub(self.busy_at) >= BUSY_SECONDS
    }

    /// Notes that a reader continues at `offset`, in a log that ends at `end`.
    pub(super) fn note(&mut self, id: ReaderId, offset: Offset, end: Offset) {
        let reader = Reader { id, offset, read_at: self.now, is_replaced: false };
        if let Some(known) = self.readers.iter_mut().find(|it| it.id == id) {
            *known = reader;
        } else if self.readers.len() < MAX_READERS {
            // After a restart or a rebalance, a consumer continues on another connection.
            let distance = |it: &Reader| it.offset.0.abs_diff(offset.0);
            let is_near = |it: &&mut Reader| distance(it) <= end.0.abs_diff(offset.0) / 2;
            let others = self.readers.iter_mut().filter(|it| !it.is_replaced).filter(is_near);
            if let Some(previous) = others.min_by_key(|it| (distance(it), it.read_at)) {
                previous.is_replaced = true;
            }
            self.readers.push(reader);
        } else if let Some(ahead) =
            self.readers.iter_mut().max_by_key(|it| (it.is_replaced, it.offset))
            && (ahead.is_replaced || ahead.offset > offset)
        {
            *ahead = reader;
        }
    }

    /// The first offset that a reader still needs in memory.
    pub(super) fn needed_from(&self) -> Option<Offset> {
        let offsets = self.readers.iter().filter(|it| !it.is_replaced).map(|it| it.offset);
        offsets.filter(|offset| *offset >= self.reach_start).min()
    }

    /// Returns whether the log's next records belong in the page cache.
    pub(super) fn review(&mut self, log: LogSample) -> bool {
        let rules = LagRules::for_disk(log.disk_bytes_per_second);
        self.now = log.now;
        // They have gone to the new leader. One that still reads here is noted again.
        if std::mem::replace(&mut self.epoch, log.epoch).is_some_and(|it| Some(it) != log.epoch) {
            self.readers.clear();
        }
        self.readers.retain(|it| log.now.saturating_sub(it.read_at) < rules.silent_seconds);
        let reached_share = (rules.reach_bytes as f64 / log.size_bytes as f64).min(1.0);
        let reached_offsets = log.end.0.abs_diff(log.start.0) as f64 * reached_share;
        self.reach_start = Offset(log.end.0.saturating_sub(reached_offsets as i64));
        // The log may have been truncated since.
        let due = self.ends.iter().take(rules.lag_reviews).fold(log.end, |due, end| due.min(*end));
        self.ends = [log.end, self.ends[0]];
        self.cached_reviews = match self.needed_from() {
            Some(offset) if offset < due => CALM_REVIEWS,
            _ => self.cached_reviews.saturating_sub(1),
        };
        self.cached_reviews > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VOLUME: f64 = 125e6;
    const LOCAL_DISK: f64 = 2e9;
    /// Records of a kilobyte.
    const RECORDS_PER_SECOND: i64 = 70_000;
    const FOLLOWER: ReaderId = ReaderId::Follower(NodeId(2));

    fn consumer(port: u16) -> ReaderId {
        ReaderId::Consumer(SocketAddr::from(([127, 0, 0, 1], port)))
    }

    /// Returns the first and the last of 1,000 seconds in which a log needs the page cache. It has
    /// a follower at its end, and a reader that `read` places at the records of some second.
    fn cached_seconds(
        disk_bytes_per_second: f64,
        read: impl Fn(u32) -> Option<(ReaderId, u32)>,
    ) -> Option<(u32, u32)> {
        let offset_at = |second: u32| Offset(i64::from(second) * RECORDS_PER_SECOND);
        let mut positions = ReaderPositions::new(0);
        let is_cached = |now: &u32| {
            let (now, start, end) = (*now, Offset(0), offset_at(*now));
            positions.note_busy(now);
            positions.note(FOLLOWER, end, end);
            if let Some((id, second)) = read(now) {
                positions.note(id, offset_at(second), end);
            }
            let size_bytes = end.0 as u64 * 1000;
            let epoch = Some(LeaderEpoch(0));
            positions.review(LogSample {
                now,
                epoch,
                start,
                end,
                size_bytes,
                disk_bytes_per_second,
            })
        };
        let cached: Vec<u32> = (0..1000).filter(is_cached).collect();
        assert!(cached.windows(2).all(|it| it[0] + 1 == it[1]), "it alternates: {cached:?}");
        cached.first().copied().zip(cached.last().copied())
    }

    #[test]
    fn readers_near_the_end_never_need_the_page_cache() {
        for disk in [VOLUME, LOCAL_DISK] {
            assert_eq!(cached_seconds(disk, |_| None), None);
            assert_eq!(cached_seconds(disk, |now| Some((consumer(1), now.max(1) - 1))), None);
        }
    }

    #[test]
    fn a_pause_is_noticed_while_it_lasts_and_sooner_on_a_slow_disk() {
        let read = |now| (!(101..120).contains(&now)).then_some((consumer(1), now));
        assert_eq!(cached_seconds(VOLUME, read), Some((102, 148)));
        assert_eq!(cached_seconds(LOCAL_DISK, read), Some((103, 148)));
    }

    #[test]
    fn a_steady_lag_keeps_the_page_cache() {
        for disk in [VOLUME, LOCAL_DISK] {
            let read = |now: u32| Some((consumer(1), now.checked_sub(15)?));
            assert_eq!(cached_seconds(disk, read), Some((15, 999)));
        }
    }

    #[test]
    fn a_restarted_consumer_replaces_its_old_connection() {
        let read = |now| match now {
            ..=100 => Some((consumer(1), now)),
            101..120 => None,
            120 => Some((consumer(2), 97)),
            _ => Some((consumer(2), now)),
        };
        assert_eq!(cached_seconds(VOLUME, read), Some((102, 149)));
    }

    #[test]
    fn a_new_consumer_at_the_end_does_not_replace_a_paused_one() {
        let read = |now| Some((consumer(if now <= 100 { 1 } else { 2 }), now));
        assert_eq!(cached_seconds(VOLUME, read), Some((102, 428)));
    }

    #[test]
    fn a_former_leader_forgets_its_readers() {
        let mut positions = ReaderPositions::new(0);
        positions.note(consumer(1), Offset(0), Offset(0));
        let is_cached = |now: &u32| {
            let (now, start, end) = (*now, Offset(0), Offset(i64::from(*now)));
            let epoch = Some(LeaderEpoch(i32::from(now >= 10)));
            let (size_bytes, disk_bytes_per_second) = (1000, VOLUME);
            positions.review(LogSample {
                now,
                epoch,
                start,
                end,
                size_bytes,
                disk_bytes_per_second,
            })
        };
        assert_eq!((0..1000).filter(is_cached).max(), Some(38));
    }

    #[test]
    fn a_fast_disk_forgets_a_reader_that_has_left_within_a_minute() {
        let read = |now| (now <= 100).then_some((consumer(1), now));
        assert_eq!(cached_seconds(LOCAL_DISK, read), Some((103, 188)));
    }

    #[test]
    fn a_reader_that_is_far_behind_is_left_to_a_fast_disk() {
        let read = |now: u32| Some((consumer(1), now.checked_sub(100)?));
        assert_eq!(cached_seconds(LOCAL_DISK, read), None);
        assert_eq!(cached_seconds(VOLUME, read), Some((100, 999)));
    }

    #[test]
    fn many_readers_take_bounded_memory_and_do_not_hide_the_slowest() {
        let (mut positions, end) = (ReaderPositions::new(0), Offset(1000));
        (0..1000).for_each(|port| positions.note(consumer(port), end, end));
        positions.note(FOLLOWER, Offset(5), end);
        assert_eq!(positions.readers.len(), MAX_READERS);
        assert_eq!(positions.needed_from(), Some(Offset(5)));
    }
}
