//! Keeps a broker that was just fenced in the Metadata responses for librdkafka.
//!
//! From 2.10 on, librdkafka ends the thread of a broker that a Metadata response omits, but keeps
//! the broker in its cache of group coordinators. The next `send_offsets_to_transaction` then waits
//! for that thread to connect, for ever. While the broker is listed, the connection fails instead,
//! and librdkafka looks the coordinator up again.
//!
//! Apache Kafka lists a killed broker until its session expires. Milena fences it at once, so it
//! lists it for the same time, without naming it as a leader or coordinator.

use milena_cluster::configs::broker_keys;
use milena_cluster::metadata::image::MetadataImage;
use milena_runtime::request::ConnectionPeer;

use crate::broker::Broker;
use crate::broker::advertised_endpoints::AdvertisedEndpoint;

/// The fenced brokers that this client's Metadata responses still list.
pub(super) fn still_listed(
    broker: &Broker,
    image: &MetadataImage,
    peer: &ConnectionPeer,
) -> Vec<AdvertisedEndpoint> {
    if !peer.software().is_librdkafka() {
        return Vec::new();
    }
    let is_recent = |id| {
        let session = || broker.config.get(broker_keys::BROKER_SESSION_TIMEOUT_MS);
        broker.metadata.fenced_at(id).is_some_and(|at| at.elapsed() < session())
    };
    let listed = image.brokers().filter(|known| known.fenced && is_recent(known.id));
    listed.filter_map(|known| broker.endpoints.of_broker(known, peer)).collect()
}
