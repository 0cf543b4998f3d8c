//! Registers the endpoints of a controller in the metadata (KIP-919).

use std::sync::Arc;
use std::time::Duration;

use milena_cluster::controller::brokers::ControllerRegistration;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::quorum::Voter;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::retries::ADMISSION_PAUSE;
use tokio::sync::watch;

use crate::controller::QuorumView;
use crate::controller::active_controller::ActiveController;

/// Keeps this controller's endpoints and features up to date in the metadata while it is one of
/// several voters. `directory_id` is the directory of its metadata log.
pub fn keep_registered(
    registration: ControllerRegistration,
    directory_id: Uuid,
    channel: ActiveController,
    metadata: Arc<MetadataCache>,
    jobs: &JobBoard,
) {
    let view = channel.local().watch();
    let job = Registrar { registration, directory_id, channel, metadata, view, is_due: false };
    jobs.spawn(JobSpec::auxiliary("controller registration").without_retries(), Box::new(job));
}

struct Registrar {
    registration: ControllerRegistration,
    directory_id: Uuid,
    channel: ActiveController,
    metadata: Arc<MetadataCache>,
    view: watch::Receiver<QuorumView>,
    /// Whether the last step has found the registration outdated.
    is_due: bool,
}

impl Job for Registrar {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.register())
    }

    fn pause(&self) -> Option<Duration> {
        self.is_due.then_some(ADMISSION_PAUSE)
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            if self.is_due || self.view.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

impl Registrar {
    async fn register(&mut self) -> Result<(), JobError> {
        self.is_due = self.is_outdated();
        if !self.is_due {
            return Ok(());
        }
        let response = self.channel.decided(self.registration.to_request()).await;
        match response.map_or_else(|code| code, |response| response.error_code) {
            // An old metadata.version has no such registrations.
            ErrorCode::NONE | ErrorCode::UNSUPPORTED_VERSION => Ok(()),
            code => Err(Failure::new(&format!("the controller does not accept it: {code}")).into()),
        }
    }

    fn is_outdated(&mut self) -> bool {
        let (registration, directory_id) = (&self.registration, self.directory_id);
        let known = self.view.borrow_and_update().clone();
        // A configured voter has no directory id. Another directory id belongs to another node.
        let is_here = |voter: &Voter| [Uuid::ZERO, directory_id].contains(&voter.key.directory_id);
        let mut own = known.members.iter().filter(|voter| voter.key.id == registration.id);
        own.any(is_here)
            && known.members.len() > 1
            && known.leader.0 >= 0
            && !is_registered(&self.metadata.image(), registration)
    }
}

fn is_registered(image: &MetadataImage, registration: &ControllerRegistration) -> bool {
    let known = image.controllers().find(|known| known.controller_id == registration.id);
    known.is_some_and(|known| {
        let endpoints = registration.endpoints.iter().map(|at| (&at.name, &at.host, at.port));
        let features = registration.features.iter().map(|(name, min, max)| (name, *min, *max));
        let known_features = (known.features.iter())
            .map(|it| (&it.name, it.min_supported_version, it.max_supported_version));
        known.end_points.iter().map(|at| (&at.name, &at.host, at.port)).eq(endpoints)
            && known_features.eq(features)
    })
}
