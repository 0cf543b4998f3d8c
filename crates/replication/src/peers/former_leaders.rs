//! Moves a producer of this node away from leaders that the metadata has replaced.
//!
//! A frozen leader neither responds nor redirects, so the producer would wait for its request
//! timeout although this node has long known the next leader.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use milena_client::client::{Client, Topics};
use milena_client::producer::Producer;
use milena_cluster::metadata::image::MetadataImage;
use milena_protocol::ids::NodeId;
use milena_runtime::metadata::MetadataCache;

/// How often the client's metadata is refreshed for one change: the broker that serves the refresh
/// may learn of the change later than this one.
const MAX_REFRESHES: usize = 10;
const REFRESH_PAUSE: Duration = Duration::from_millis(100);

/// Closes the client's connections to former leaders, so that its producer sends their batches
/// again, in order, to the new ones. Ends at the first metadata change after the producer's drop.
pub(super) async fn leave_former_leaders(
    metadata: Arc<MetadataCache>,
    client: Client,
    producer: Weak<Producer>,
) {
    while producer.strong_count() > 0 {
        let offset = metadata.image().offset();
        for _ in 0..MAX_REFRESHES {
            let (leaders, topics) = outdated(&client, &metadata.image());
            if leaders.is_empty() {
                break;
            }
            leaders.into_iter().for_each(|leader| client.disconnect(leader));
            let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
            if let Err(error) = client.refresh(Topics::Named(&names), false).await {
                debug!(
                    %error, "cannot refresh the metadata of forwarded records"
                );
            }
            tokio::time::sleep(REFRESH_PAUSE).await;
        }
        metadata.until(|image| image.offset() != offset).await;
    }
}

/// The former leaders that the client still uses, and their topics.
fn outdated(client: &Client, image: &MetadataImage) -> (BTreeSet<NodeId>, BTreeSet<Arc<str>>) {
    let (mut leaders, mut topics) = (BTreeSet::new(), BTreeSet::new());
    for topic in client.metadata().topics.values() {
        for known in &topic.partitions {
            if let Some(leader) = known.leader
                && let Some(current) = image.partition(topic.id, known.index)
                && current.leader_epoch > known.leader_epoch
                && current.leader != leader
            {
                leaders.insert(leader);
                topics.insert(Arc::clone(&topic.name));
            }
        }
    }
    (leaders, topics)
}
