//! Registers the endpoints of a controller in the metadata (KIP-919).

use std::sync::Arc;

use milena_cluster::controller::brokers::ControllerRegistration;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::quorum::Voter;
use milena_protocol::ids::Uuid;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::retries::ADMISSION_PAUSE;

use crate::controller::active_controller::ActiveController;

/// Keeps this controller's endpoints and features up to date in the metadata while it is one of
/// several voters. `directory_id` is the directory of its metadata log.
pub async fn keep_registered(
    registration: ControllerRegistration,
    directory_id: Uuid,
    channel: ActiveController,
    metadata: Arc<MetadataCache>,
) {
    let mut view = channel.local().watch();
    loop {
        let known = view.borrow_and_update().clone();
        // A configured voter has no directory id. Another directory id belongs to another node.
        let is_here = |voter: &Voter| [Uuid::ZERO, directory_id].contains(&voter.key.directory_id);
        let mut own = known.members.iter().filter(|voter| voter.key.id == registration.id);
        let is_due = own.any(is_here)
            && known.members.len() > 1
            && known.leader.0 >= 0
            && !is_registered(&metadata.image(), &registration);
        if is_due {
            if let Err(code) = channel.decided(registration.to_request()).await {
                debug!(%code, "the controller is not registered yet");
            }
            tokio::time::sleep(ADMISSION_PAUSE).await;
        } else if view.changed().await.is_err() {
            return;
        }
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
