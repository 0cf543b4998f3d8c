//! Replays the service's partition. A follower does so as records are committed, and a new leader
//! continues from there, so the failover time does not depend on the tree's size.
//!
//! Before a follower serves a read, it also replays the uncommitted end of its log. If that end is
//! truncated later, the replay starts anew.

use milena_protocol::ids::{LeaderEpoch, Offset, Uuid};
use milena_protocol::record::Batch;
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::replay::each_batch_below;
use milena_storage::{LogReader, ReadLimit};
use milena_zookeeper::{Recovered, Replay, TreeBackup};

/// The most that a read replays before it is served.
const CATCH_UP_BYTES: usize = 256 << 10;

/// The end of the replayed records.
#[derive(Clone, Copy)]
struct Position {
    topic_id: Uuid,
    end: Offset,
    last_epoch: LeaderEpoch,
}

impl Position {
    /// Returns whether the log still has the replayed records. It does not after an unclean
    /// election, and it cannot show it once a snapshot has replaced them.
    fn is_in(&self, log: &LogReader) -> bool {
        let offsets = log.offsets();
        (offsets.log_start_offset < self.end && self.end <= offsets.log_end_offset)
            && log.epoch_at(self.end.plus(-1)) == self.last_epoch
    }
}

/// The state that a prefix of the log yields.
#[derive(Default)]
pub struct Standby {
    replay: Replay,
    position: Option<Position>,
}

impl Standby {
    /// Replays a follower's committed records. After an error, it starts anew. Blocks.
    pub fn follow(&mut self, partition: &Partition) -> Result<(), String> {
        // The leader has taken the state.
        if partition.is_leading() {
            return Ok(());
        }
        let log = partition.reader();
        let replayed = self.advance(partition.topic_id(), log, log.offsets().high_watermark);
        replayed.inspect_err(|_| *self = Self::default())
    }

    /// Returns the replay, if it has all of a follower's log, which ends in the leader's epoch.
    pub(super) fn current(&self, partition: &Partition) -> Option<&Replay> {
        let Position { topic_id, end, last_epoch } = self.position?;
        let is_current = topic_id == partition.topic_id()
            && end == partition.reader().offsets().log_end_offset
            && last_epoch == partition.leader_epoch();
        is_current.then_some(&self.replay)
    }

    /// Replays the rest of a follower's log, committed or not, if it is short and in memory.
    pub(super) fn catch_up(&mut self, partition: &Partition) {
        let (topic_id, log) = (partition.topic_id(), partition.reader());
        let end = log.offsets().log_end_offset;
        let is_behind = |it: &Position| it.topic_id == topic_id && it.end < end && it.is_in(log);
        let Some(from) = self.position.filter(is_behind).map(|it| it.end) else { return };
        let Ok(Some(read)) = log.read_in_memory(from, ReadLimit::new(end, CATCH_UP_BYTES)) else {
            return;
        };
        let batches = || Batches::new(&read.records).filter(|batch| batch.last_offset() >= from);
        if read.records.len() > CATCH_UP_BYTES || !batches().any(|it| it.next_offset() == end) {
            return;
        }
        let applied = batches().try_for_each(|batch| self.apply(topic_id, log, &batch));
        if applied.is_err() || read.ensure_intact().is_err() {
            *self = Self::default();
        }
    }

    /// Replays the rest of a leader's log, including its uncommitted end: the first round commits
    /// that. Blocks.
    pub fn finish(mut self, partition: &Partition) -> Result<Recovered, String> {
        let log = partition.reader();
        let end = log.offsets().log_end_offset;
        self.advance(partition.topic_id(), log, end)?;
        self.replay.finish(end.0).map_err(|error| error.to_string())
    }

    /// Replays a leader's committed records, and returns their end and the tree. It must be
    /// discarded after an error. Blocks.
    pub fn back_up(&mut self, partition: &Partition) -> Result<(Offset, TreeBackup), String> {
        if partition.lost_records().unacknowledged_loss().is_some() {
            return Err(format!("{partition} has lost records, which the bucket may still have"));
        }
        let log = partition.reader();
        let end = log.offsets().high_watermark;
        self.advance(partition.topic_id(), log, end)?;
        Ok((end, self.replay.backup(end.0).map_err(|error| error.to_string())?))
    }

    fn advance(&mut self, topic_id: Uuid, log: &LogReader, end: Offset) -> Result<(), String> {
        if self.position.is_some_and(|it| it.topic_id != topic_id || !it.is_in(log)) {
            *self = Self::default();
        }
        let from = self.position.map_or_else(|| log.offsets().log_start_offset, |it| it.end);
        each_batch_below(log, from, end, |batch| self.apply(topic_id, log, batch)).map(drop)
    }

    fn apply(&mut self, topic_id: Uuid, log: &LogReader, batch: &Batch<'_>) -> Result<(), String> {
        let last_epoch = batch.leader_epoch();
        if self.position.is_some_and(|it| it.last_epoch != last_epoch && !it.is_in(log)) {
            return Err("the log was truncated during the replay".to_owned());
        }
        for record in Records::new(batch.records_bytes(), batch.record_count()) {
            let record = record.map_err(|error| error.to_string())?;
            let offset = batch.base_offset().0 + i64::from(record.offset_delta);
            // Earlier releases let WriteTxnMarkers append to this log.
            if batch.attributes().is_control() {
                self.replay.advance_past(offset);
                continue;
            }
            let applied = self.replay.apply(offset, record.value.unwrap_or_default());
            applied.map_err(|error| error.to_string())?;
        }
        self.position = Some(Position { topic_id, end: batch.next_offset(), last_epoch });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::BytesMut;
    use milena_protocol::ids::{NodeId, PartitionIndex, Timestamp};
    use milena_protocol::record::{BatchBuilder, BatchOptions};
    use milena_storage::{
        AppendContext, AppendOrigin, DirectoryOptions, Log, LogConfig, LogDirectory, RealDisk,
    };
    use milena_zookeeper::wire::Writer;

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(9 << 64);

    fn open(root: &std::path::Path) -> Log {
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root, options, Arc::new(RealDisk)).unwrap();
        directory.open_log("t", TOPIC, PartitionIndex(0), LogConfig::default()).unwrap()
    }

    /// Appends a record that opens a session.
    fn append(log: &mut Log, epoch: i32, session: i64) {
        let mut value = BytesMut::new();
        Writer::new(&mut value).raw(&[0, 4]).long(session).int(4000).raw(&[0; 16]);
        let (mut batch, now) = (BatchBuilder::new(BatchOptions::default()), Timestamp(1));
        batch.append(now, None, Some(&value[..]), &[]);
        let context =
            AppendContext { leader_epoch: LeaderEpoch(epoch), now, origin: AppendOrigin::Client };
        log.append_as_leader(&batch.build().unwrap(), context).unwrap();
    }

    fn replayed(mut standby: Standby, topic_id: Uuid, log: &Log) -> Recovered {
        standby.advance(topic_id, &log.reader(), log.log_end_offset()).unwrap();
        standby.replay.finish(log.log_end_offset().0).unwrap()
    }

    /// Returns a log with the sessions 1 and 2, and a standby that has replayed it.
    fn followed(root: &std::path::Path) -> (Log, Standby) {
        let (mut log, mut standby) = (open(root), Standby::default());
        append(&mut log, 0, 1);
        append(&mut log, 0, 2);
        standby.advance(TOPIC, &log.reader(), Offset(2)).unwrap();
        (log, standby)
    }

    #[test]
    fn a_new_leader_reads_only_the_records_that_its_standby_lacks() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (mut log, standby) = followed(roots[0].path());
        append(&mut log, 1, 3);
        // A log whose first records differ shows whether they are read again.
        let mut other = open(roots[1].path());
        [(0, 8), (0, 9), (1, 3)].into_iter().for_each(|(epoch, id)| append(&mut other, epoch, id));
        assert!(replayed(standby, TOPIC, &other) == replayed(Standby::default(), TOPIC, &log));
    }

    #[test]
    fn records_that_an_unclean_election_has_replaced_are_forgotten() {
        let root = tempfile::tempdir().unwrap();
        let (mut log, standby) = followed(root.path());
        log.truncate_to(Offset(1), Timestamp(1)).unwrap();
        append(&mut log, 1, 3);
        assert!(replayed(standby, TOPIC, &log) == replayed(Standby::default(), TOPIC, &log));
    }

    #[test]
    fn the_records_of_a_deleted_topic_are_forgotten() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let ((_log, standby), mut next) = (followed(roots[0].path()), open(roots[1].path()));
        append(&mut next, 0, 8);
        append(&mut next, 0, 9);
        let id = Uuid::from_u128(10 << 64);
        assert!(replayed(standby, id, &next) == replayed(Standby::default(), id, &next));
    }
}
