//! Topics that the node writes itself, and creates if they are missing.

use milena_cluster::controller::topics::NewTopic;
use milena_replication::system::entropy::new_uuid;

use crate::broker::Broker;
use crate::controller::active_controller::ActiveController;

/// Creates a single-partition topic if it does not exist. A failure surfaces in the write that
/// follows.
pub(super) async fn ensure(
    broker: &Broker,
    controller: &ActiveController,
    name: &str,
    retention_ms: &'static str,
) {
    if broker.metadata.image().topic(name).is_some() {
        return;
    }
    let topic = NewTopic {
        name: name.into(),
        id: new_uuid(),
        // A single partition gives a total order.
        partitions: 1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: vec![("retention.ms".into(), Some(retention_ms.into()))],
    };
    match controller.create_topic(topic).await {
        Ok(()) => info!(topic = name, "topic created"),
        Err(rejected) => {
            let (code, error) = (rejected.code, rejected.message);
            debug!(topic = name, %code, error, "topic not created");
        }
    }
}
