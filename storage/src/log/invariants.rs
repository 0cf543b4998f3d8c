//! What holds of every open log between two calls of its writer.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use crate::index::TransactionIndex;
use crate::log::writer::Log;

impl Log {
    /// Checks that the offsets, segments, indexes, epochs, marks and producers in memory agree.
    ///
    /// # Panics
    /// If they do not, which is a bug.
    pub fn check_invariants(&self) {
        let state = &*self.state;
        let tail = state.tail.lock();
        let (start, end, segments) = (state.log_start(), state.log_end(), state.segments.load());
        let (committed, durable) = (state.high_watermark(), state.durable_end());
        assert!(start <= end && committed <= end && durable <= end, "an offset exceeds {end}");

        let (active, sealed) = segments.split_last().expect("a log has its active segment");
        assert!(segments.is_sorted_by(|a, b| a.base_offset < b.base_offset), "segment order");
        assert!(sealed.iter().all(|it| it.sealed.load(Ordering::Acquire)), "an unsealed segment");
        assert!(active.base_offset <= end, "the active segment begins after {end}");
        let published = tail.writer.as_ref().map(|writer| writer.map().published() as u64);
        assert!(published.is_none_or(|bytes| bytes == active.size()), "the writer's position");
        let kept = tail.active.as_ref().map(|it| it.segment.file_id);
        assert!(kept.is_none_or(|id| id == active.file_id), "appends go to another segment");
        assert_eq!(tail.config, state.config.load_full(), "the writer's configuration");
        let sizes = segments.iter().map(|segment| segment.size());
        assert_eq!(state.segments.size_bytes(), sizes.sum::<u64>(), "the log's size");
        let mut files = HashSet::new();
        for segment in segments.iter() {
            let base = segment.base_offset;
            assert!(files.insert(segment.file_id), "segment {base} shares its file");
            assert!(segment.log == state.number, "segment {base} is of another log");
            assert_eq!(segment.directory, state.directory, "the directory of segment {base}");
            assert!(!segment.is_replaced(), "segment {base} was replaced");
            segment.offset_index.load().check_invariants(segment.size());
            segment.time_index.lock().check_invariants();
            segment.transactions.lock().iter().for_each(TransactionIndex::check_invariants);
        }
        if let Some(writer) = &tail.writer {
            assert!(writer.map().published() <= writer.allocated(), "bytes without blocks");
            assert!(writer.allocated() <= writer.capacity(), "blocks beyond the map");
        }
        if let Some(bytes) = state.durability.durable_bytes_of(active) {
            assert!(bytes <= active.size(), "unwritten bytes count as durable");
        }

        let epochs = state.epochs.read();
        assert_eq!(state.latest_epoch(), epochs.latest(), "the published epoch");
        let entries = epochs.entries();
        assert!(entries.is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset < b.start_offset));
        assert!(entries.last().is_none_or(|last| last.start_offset <= end), "an epoch after {end}");

        let mark = tail.mark;
        assert_eq!((mark.segment, mark.position), (active.base_offset, active.size()), "{mark:?}");
        assert!(mark.end <= end && mark.committed <= committed, "{mark:?} exceeds the log");
        let durable_mark = state.marks.durable();
        assert!(durable_mark.is_none_or(|it| it.end <= mark.end), "{durable_mark:?} > {mark:?}");
        let open = tail.producers.first_open_offset();
        assert!(open.is_none_or(|open| open < end), "a transaction begins after {end}");
        assert!(tail.snapshots.is_sorted_by_key(|(offset, _)| *offset), "snapshot order");
        assert!(tail.snapshots.iter().all(|(offset, _)| *offset <= end), "a snapshot after {end}");
        tail.producers.check_invariants();
    }
}
