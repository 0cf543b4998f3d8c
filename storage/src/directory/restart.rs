//! Whether a restart has lost records, and what this process leaves for the next one.

use std::io;

use milena_protocol::ids::{BrokerEpoch, Uuid};

use super::{LogDirectory, WITNESS};
use crate::directory::previous_process::LossWitness;
use crate::disk::checkpoint::{self, DurabilityLevel};
use crate::error::StorageError;

impl LogDirectory {
    /// What the previous process left, if there was one.
    #[must_use]
    pub fn previous_witness(&self) -> Option<&LossWitness> {
        self.previous.as_ref()
    }

    /// Whether the kernel that held the previous process's unsynced pages is still the same one. A
    /// directory that no process of ours has used before has lost nothing either.
    #[must_use]
    pub fn is_same_kernel(&self) -> bool {
        let witness = self.witness.lock();
        self.previous.as_ref().is_none_or(|previous| previous.is_of_same_kernel(&witness))
    }

    /// Whether the system tells which kernel and mount hold the directory. Where it does not, a
    /// restart of the process counts as one of the machine: what was not synced may be lost.
    #[must_use]
    pub fn is_kernel_known(&self) -> bool {
        self.is_kernel_known
    }

    /// Whether everything that the previous process wrote is still there, synced or not. To be
    /// asked when the logs are open; blocks.
    ///
    /// The same kernel and mount are not enough: the kernel may have failed to write a page, which
    /// it tells at the next sync of the file. So the logs that end in unsynced records are synced
    /// first, and a failure takes the directory offline.
    #[must_use]
    pub fn is_lossless_restart(&self) -> bool {
        let is_known = self.previous.is_some() && self.is_same_kernel();
        is_known && self.registry.sync(false).is_ok() && !self.is_offline()
    }

    /// Leaves the broker's epoch for the next process. To be called when the broker is registered
    /// and before any of its partitions has a role under it; a second call changes nothing.
    ///
    /// # Errors
    /// When it cannot be made durable.
    pub fn persist_broker_epoch(&self, broker_epoch: BrokerEpoch) -> Result<(), StorageError> {
        let mut witness = self.witness.lock();
        // A failure took the witness back for good.
        self.registry.environment.health.ensure_online()?;
        if witness.broker_epoch == broker_epoch && witness.incarnation_id.is_none() {
            return Ok(());
        }
        witness.broker_epoch = broker_epoch;
        witness.incarnation_id = None;
        let written = self.write_witness(&witness);
        self.registry.environment.check_io("write the loss witness", written)
    }

    /// The incarnation id that the process before was going to register under, where it did not
    /// live to hear of its epoch and nothing is lost since.
    #[must_use]
    pub fn unconfirmed_incarnation(&self) -> Option<Uuid> {
        self.witness.lock().incarnation_id
    }

    /// Leaves the incarnation id for the next process, until the epoch takes its place. To be
    /// called before the broker registers.
    ///
    /// # Errors
    /// When it cannot be made durable.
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
