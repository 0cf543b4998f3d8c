//! The move of one replica to another directory. The file operations happen here, one step at a
//! time; `maintenance::directory_moves` schedules the steps.

use std::sync::Arc;

use milena_protocol::ids::{Timestamp, Uuid};
use milena_protocol::partition::TopicIdPartition;
use milena_storage::{LogDirectory, LogRelocation, MoveError, StorageError};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::replicas::partition::Partition;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveProgress {
    pub copied_bytes: u64,
    /// Bytes that are left to be copied.
    pub bytes_left: u64,
    /// Offsets that the copy lacks.
    pub offset_lag: i64,
    /// Whether it waits for space in the target directory.
    pub is_paused: bool,
}

/// The move of one replica to another directory.
pub struct ReplicaMove {
    partition: Arc<Partition>,
    source: Arc<LogDirectory>,
    target: Arc<LogDirectory>,
    /// Held for one step at a time, so that a move can be cancelled promptly.
    stage: Mutex<MoveStage>,
    progress: Mutex<MoveProgress>,
    given_up: Notify,
}

/// The current stage of a move.
enum MoveStage {
    Waiting,
    Copying(Box<LogRelocation>),
    /// It has completed or was cancelled.
    Ended,
}

impl ReplicaMove {
    /// Creates a move that waits for its turn.
    pub fn new(
        partition: Arc<Partition>,
        source: Arc<LogDirectory>,
        target: Arc<LogDirectory>,
    ) -> Self {
        let bytes_left = partition.reader().size_bytes();
        let progress = Mutex::new(MoveProgress { bytes_left, ..MoveProgress::default() });
        Self {
            partition,
            source,
            target,
            stage: Mutex::new(MoveStage::Waiting),
            progress,
            given_up: Notify::new(),
        }
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn target(&self) -> &Arc<LogDirectory> {
        &self.target
    }

    pub(super) fn key(&self) -> TopicIdPartition {
        self.partition.key()
    }

    pub fn progress(&self) -> MoveProgress {
        *self.progress.lock()
    }

    /// Waits until the move is cancelled.
    pub async fn given_up(&self) {
        self.given_up.notified().await;
    }

    /// Whether it has completed or was cancelled. Blocks for up to one step.
    pub fn has_ended(&self) -> bool {
        matches!(*self.stage.lock(), MoveStage::Ended)
    }

    /// Copies up to roughly `max_bytes` and returns the bytes copied, or 0 once the copy has caught
    /// up. Blocks.
    ///
    /// # Errors
    /// [`MoveError`]. Unless the error is transient, the next call starts over.
    pub fn copy(&self, max_bytes: usize, now: Timestamp) -> Result<u64, MoveError> {
        let mut stage = self.stage.lock();
        if matches!(*stage, MoveStage::Waiting) {
            let (source, target) = (Arc::clone(&self.source), Arc::clone(&self.target));
            let reader = self.partition.reader();
            let relocation = LogRelocation::begin(reader, source, target)?;
            // An earlier process may have copied a part.
            self.note_progress(&relocation);
            *stage = MoveStage::Copying(Box::new(relocation));
        }
        let MoveStage::Copying(relocation) = &mut *stage else { return Ok(0) };
        // A copy that cannot be completed would only hold space.
        if self.target.measure_space().copy_bytes() < relocation.bytes_left()
            && !self.target.is_offline()
        {
            self.progress.lock().is_paused = true;
            return Err(MoveError::Target(StorageError::Full));
        }
        let copied = relocation.copy(max_bytes, now);
        match &copied {
            Ok(_) => self.note_progress(relocation),
            Err(error) if error.is_transient() => {}
            Err(_) => *stage = MoveStage::Waiting,
        }
        copied
    }

    /// As [`Self::copy`], and then yields to the appends of both directories, unless the copy has
    /// caught up or gains nothing on the log.
    pub fn copy_paced(&self, max_bytes: usize, now: Timestamp) -> Result<u64, MoveError> {
        let (mut source, mut target) = (self.source.pacer(), self.target.pacer());
        let left_before = self.progress().bytes_left;
        let copied = self.copy(max_bytes, now)?;
        if (max_bytes as u64..left_before).contains(&self.progress().bytes_left) {
            in_copy(&mut self.stage.lock(), LogRelocation::write_back)?;
            target.pause_at_least(source.end_step());
        }
        Ok(copied)
    }

    fn note_progress(&self, relocation: &LogRelocation) {
        let (bytes_left, offset_lag) = (relocation.bytes_left(), relocation.offset_lag());
        let copied_bytes = self.partition.reader().size_bytes().saturating_sub(bytes_left);
        *self.progress.lock() =
            MoveProgress { copied_bytes, bytes_left, offset_lag, is_paused: false };
    }

    /// Prepares the copy to take over. Call it once the copy has caught up and the controller knows
    /// the new directory. Blocks.
    pub fn settle(&self) -> Result<(), MoveError> {
        in_copy(&mut self.stage.lock(), LogRelocation::settle)
    }

    /// Replaces the partition's log by the copy. Returns false if records were appended that have
    /// to be copied first. Blocks.
    pub fn take_over(&self, now: Timestamp) -> Result<bool, MoveError> {
        let target = self.target.id();
        // Held until the old log is gone. A move back, or a new topic of that name, cancels this
        // move first, and then needs the old log's name.
        let mut stage = self.stage.lock();
        if !in_copy(&mut stage, |copy| self.partition.move_log(copy, target, now))? {
            return Ok(false);
        }
        if let MoveStage::Copying(relocation) = std::mem::replace(&mut *stage, MoveStage::Ended)
            && let Err(error) = relocation.finish()
        {
            let partition = &*self.partition;
            warn!(
                %partition, %error,
                "a replica's old log will be deleted at the next start"
            );
        }
        Ok(true)
    }

    /// Cancels the move and removes the copy. Returns false if it had already ended. Blocks for up
    /// to one step.
    pub fn give_up(&self) -> bool {
        let removed = match std::mem::replace(&mut *self.stage.lock(), MoveStage::Ended) {
            MoveStage::Ended => return false,
            MoveStage::Copying(relocation) => relocation.cancel(),
            MoveStage::Waiting => {
                self.partition.compaction().expect_copy(false);
                let (topic, index) = (self.partition.topic(), self.partition.index());
                self.target.remove_future_log(topic, index)
            }
        };
        self.given_up.notify_one();
        if let Err(error) = removed {
            let partition = &*self.partition;
            warn!(%partition, %error, "the copy of a replica stays until the next start");
        }
        true
    }

    /// The directory that the metadata has to name before the copy takes over.
    pub fn target_id(&self) -> Uuid {
        self.target.id()
    }
}

/// Runs a step of a move that is copying. After an error the move starts over.
fn in_copy<T: Default>(
    stage: &mut MoveStage,
    work: impl FnOnce(&mut LogRelocation) -> Result<T, MoveError>,
) -> Result<T, MoveError> {
    let MoveStage::Copying(relocation) = stage else { return Ok(T::default()) };
    let done = work(relocation);
    if done.is_err() {
        *stage = MoveStage::Waiting;
    }
    done
}
