//! Gives a cluster with SCRAM users the secret from which the salts of unknown users are derived.

use std::sync::Arc;

use milena_auth::sasl;
use milena_cluster::controller::scram::needs_decoy_secret;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::metadata::MetadataCache;
use tokio::sync::watch;

use super::handle::{ControllerHandle, QuorumView};

/// Stores the secret whenever it is missing and this node is the active controller.
pub fn spawn_job(controller: ControllerHandle, metadata: Arc<MetadataCache>, jobs: &JobBoard) {
    let job = DecoySecret { quorum: controller.watch(), controller, metadata, is_missing: false };
    jobs.spawn(JobSpec::auxiliary("SCRAM decoys"), Box::new(job));
}

struct DecoySecret {
    controller: ControllerHandle,
    metadata: Arc<MetadataCache>,
    quorum: watch::Receiver<QuorumView>,
    /// Whether the secret was missing before the last step.
    is_missing: bool,
}

impl Job for DecoySecret {
    fn step(&mut self) -> Step<'_> {
        Box::pin(async move {
            self.quorum.mark_unchanged();
            self.is_missing = needs_decoy_secret(&self.metadata.image());
            if !self.is_missing || !self.controller.is_active() {
                return Ok(());
            }
            let random = sasl::nonce().map_err(|error| Failure::new(&error))?;
            let stored =
                self.controller.call(|controller, _| controller.create_decoy_secret(random.into()));
            stored.await.map_err(|error| JobError::from(Failure::new(&error)))
        })
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            let was_missing = self.is_missing;
            tokio::select! {
                biased;
                () = self.metadata.until(|image| needs_decoy_secret(image) != was_missing) => {}
                Ok(()) = self.quorum.changed(), if was_missing => {}
            }
        })
    }
}
