//! The topics that were created without a replication factor, and have fewer than three replicas
//! only because the cluster was too small. Brokers add themselves to them as they join.

use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::MetadataRecord;

use super::image::MetadataImage;
use super::private::GROWTH;

const REPLICAS: &str = "replicas";

/// These topics, some of which may have been deleted, with the replication factor that they want.
pub(crate) fn growing_topics(image: &MetadataImage) -> impl Iterator<Item = (Uuid, usize)> {
    GROWTH
        .siblings(image)
        .filter_map(|(id, entries)| Some((Uuid::parse(id)?, entries.get(REPLICAS)?.parse().ok()?)))
}

pub(crate) fn is_growing(image: &MetadataImage, topic_id: Uuid) -> bool {
    GROWTH.sibling(&topic_id.to_string()).text(image, REPLICAS).is_some()
}

/// The record that sets or removes a topic's entry.
pub(crate) fn growth_record(topic_id: Uuid, factor: Option<usize>) -> MetadataRecord {
    GROWTH.sibling(&topic_id.to_string()).json_record(REPLICAS, factor)
}
