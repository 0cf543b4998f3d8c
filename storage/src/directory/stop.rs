//! An orderly stop: syncs every log, and records in the loss witness that nothing is unsynced.
//!
//! The record only spares the next process the doubt that follows a reboot, after which a replica
//! must catch up before it may lead. Recovery is the same with and without it. It is withdrawn
//! before a topic's log is opened, so a process that never gets that far passes it on.
//!
//! The metadata log stays writable: it is synced before anything relies on it.

use std::sync::Arc;

use milena_protocol::ids::Uuid;

use super::LogDirectory;
use super::names::METADATA_TOPIC;
use crate::disk::checkpoint::DurabilityLevel;
use crate::environment::checkpoint_store::CheckpointFile;
use crate::error::StorageError;
use crate::log::state::LogState;

impl LogDirectory {
    /// Rejects further appends to the logs of topics, and makes all their records and checkpoints
    /// durable. Returns whether the next start will be lossless under any kernel. It is not if a
    /// log is offline, is being moved here, or was not opened and may have unsynced records.
    /// Blocks.
    ///
    /// # Errors
    /// Fails on a disk error. The stop then counts as a kill.
    pub fn stop(&self) -> Result<bool, StorageError> {
        let (registry, environment) = (&self.registry, &self.registry.environment);
        environment.health.begin_stop();
        // In this order, because a log that is opened or moved here leaves one list for the next.
        let is_all_known = self.futures.lock().is_empty() && !self.has_unsynced_closed_logs();
        let logs = registry.open_logs();
        // An append that began before the stop holds this lock.
        logs.iter().for_each(|log| drop(log.tail.lock()));
        self.end_fast_writes()?;
        // One `syncfs` for many logs. It skips those that another thread is syncing.
        registry.sync(false)?;
        for log in &logs {
            unless_deleted(log.flush(log.log_end()))?;
        }
        registry.release_largest_parked();
        match self.save_logs(&logs) {
            // Without these files, the next start only reads more.
            Err(error) if error.is_transient() => {}
            saved => saved?,
        }
        if !is_all_known || environment.health.has_had_offline_log() {
            return Ok(false);
        }
        self.update_witness(|witness| witness.is_synced = true).map(|()| true)
    }

    /// Withdraws the record of the last stop durably. Call it before opening a log. Blocks.
    pub(super) fn prepare_appends(&self, topic_id: Uuid) -> Result<(), StorageError> {
        let is_stopping = self.registry.environment.health.ensure_running().is_err();
        if topic_id == Uuid::METADATA_TOPIC || is_stopping {
            return Ok(());
        }
        self.update_witness(|witness| witness.is_synced = false)
    }

    fn has_unsynced_closed_logs(&self) -> bool {
        let were_synced = self.previous.as_ref().is_some_and(|previous| previous.is_synced);
        let known = self.known.lock();
        let mut of_topics = known.keys().filter(|key| &*key.topic != METADATA_TOPIC);
        of_topics.any(|key| {
            self.registry.find(key).is_none() && (!were_synced || self.registry.was_opened(key))
        })
    }

    fn save_logs(&self, logs: &[Arc<LogState>]) -> Result<(), StorageError> {
        let saved: Vec<_> =
            logs.iter().filter(|log| log.unsaved.bytes() > 0 && log.is_worth_saving()).collect();
        let all_saved = saved.iter().try_for_each(|log| unless_deleted(log.save()));
        logs.iter().for_each(|log| log.record_checkpoints());
        self.registry.environment.sync_marks()?;
        for file in CheckpointFile::ALL {
            self.registry.write_checkpoint(file, DurabilityLevel::PowerLoss)?;
        }
        all_saved?;
        saved.iter().try_for_each(|log| unless_deleted(log.forget_older_saves()))
    }
}

fn unless_deleted(result: Result<(), StorageError>) -> Result<(), StorageError> {
    match result {
        Err(StorageError::Deleted) => Ok(()),
        result => result,
    }
}
