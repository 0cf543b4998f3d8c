//! Chooses the one node that exports the metrics of the whole cluster.

use milena_protocol::ids::NodeId;

use super::image::MetadataImage;

/// Returns the node that exports them. It is a broker if any is active, because dedicated
/// controllers may not be scraped. `active_controller` is [`NodeId::NONE`] if there is none.
pub fn cluster_reporter(image: &MetadataImage, active_controller: NodeId) -> NodeId {
    // An unclean election often follows a broker's start, and a counter that begins at 1 shows no
    // increase. So the oldest registration comes first.
    let active = image.brokers().filter(|it| it.is_active());
    let first = active.min_by_key(|it| (it.id != active_controller, it.epoch.0));
    first.map_or(active_controller, |it| it.id)
}
