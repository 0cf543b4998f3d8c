//! Whether a restart has lost records, and what this process leaves for the next one.

use std::io;

use milena_protocol::ids::{BrokerEpoch, Uuid};

use super::{LogDirectory, WITNESS};
use crate::directory::previous_process::LossWitness;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::error::StorageError;

impl LogDirectory {
    /// Returns the loss witness of the previous process, if there was one.
    #[must_use]
    pub fn previous_witness(&self) -> Option<&LossWitness> {
        self.previous.as_ref()
    }

    /// Returns whether the kernel that held the previous process's unsynced pages is still running.
    /// Also true for a directory that Milena has not used before, which has lost nothing either.
    #[must_use]
    pub fn is_same_kernel(&self) -> bool {
        let witness = self.witness.lock();
        self.previous.as_ref().is_none_or(|previous| previous.is_of_same_kernel(&witness))
    }

    /// Returns whether the system reports which kernel and mount hold the directory. If not, a
    /// process restart is treated as a machine restart, and unsynced data may be lost.
    #[must_use]
    pub fn is_kernel_known(&self) -> bool {
        self.is_kernel_known
    }

    /// Returns whether everything that the previous process wrote is still there, synced or not.
    /// Call it once the logs are open. Blocks.
    ///
    /// The same kernel and mount are not enough: the kernel may have failed to write a page, which
    /// it reports at the next sync of the file. So logs that end in unsynced records are synced
    /// first, and a failure takes the directory offline.
    #[must_use]
    pub fn is_lossless_restart(&self) -> bool {
        let is_known = self.previous.is_some() && self.is_same_kernel();
        is_known && self.registry.sync(false).is_ok() && !self.is_offline()
    }

    /// Persists the broker epoch for the next process. Call it after registration and before any
    /// partition takes a role under that epoch. Idempotent.
    ///
    /// # Errors
    /// Fails if the epoch cannot be made durable.
    pub fn persist_broker_epoch(&self, broker_epoch: BrokerEpoch) -> Result<(), StorageError> {
        let mut witness = self.witness.lock();
        // A failure has permanently removed the witness.
        self.registry.environment.health.ensure_online()?;
        if witness.broker_epoch == broker_epoch && witness.incarnation_id.is_none() {
            return Ok(());
        }
        witness.broker_epoch = broker_epoch;
        witness.incarnation_id = None;
        let written = self.write_witness(&witness);
        self.registry.environment.check_io("write the loss witness", written)
    }

    /// Returns the incarnation id that the previous process was about to register with, if it
    /// exited before receiving its epoch and nothing has been lost since.
    #[must_use]
    pub fn unconfirmed_incarnation(&self) -> Option<Uuid> {
        self.witness.lock().incarnation_id
    }

    /// Persists the incarnation id for the next process, until the epoch replaces it. Call it
    /// before the broker registers.
    ///
    /// # Errors
    /// Fails if the id cannot be made durable.
    pub fn persist_incarnation(&self, incarnation_id: Uuid) -> Result<(), StorageError> {
        let mut witness = self.witness.lock();
        self.registry.environment.health.ensure_online()?;
        if witness.incarnation_id == Some(incarnation_id) {
            return Ok(());
        }
        witness.incarnation_id = Some(incarnation_id);
        let written = self.write_witness(&witness);
        self.registry.environment.check_io("write the loss witness", written)
    }

    pub(super) fn write_witness(&self, witness: &LossWitness) -> io::Result<()> {
        let environment = &self.registry.environment;
        let path = environment.root.join(WITNESS);
        checkpoint::replace_atomically(
            &*environment.disk,
            &path,
            witness.render().as_bytes(),
            DurabilityLevel::PowerLoss,
        )
    }
}
