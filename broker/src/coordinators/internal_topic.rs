//! The coordinators' internal topics. They are created when a client first looks up a coordinator.

use std::time::Duration;

use milena_cluster::controller::topics::NewTopic;
use milena_cluster::coordinator::placement::coordinator_topic_id;
use milena_cluster::metadata::image::{BrokerImage, MetadataImage};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::Compression;
use milena_runtime::system::entropy::new_uuid;

use super::resources::CoordinatorResources;

/// A topic that coordinators write.
#[derive(Clone, Debug)]
pub struct InternalTopic {
    pub name: &'static str,
    pub partitions: i32,
    /// The replication factor, if there are enough brokers.
    pub replication_factor: i16,
    pub configs: Vec<(&'static str, String)>,
    pub compression: Compression,
    /// How long a response may wait for its records to be committed.
    pub commit_timeout: Duration,
}

impl InternalTopic {
    /// Returns the topic's partition count, or `None` if it does not exist.
    pub fn count(&self, resources: &CoordinatorResources) -> Option<usize> {
        let image = resources.metadata.image();
        image.topic(self.name).map(|topic| topic.partitions().len())
    }

    /// Whether a broker can get a replica: it is not fenced, and not all its directories are
    /// cordoned.
    pub fn may_be_on(broker: &BrokerImage) -> bool {
        let has_room = broker.log_dirs.is_empty() || broker.open_directories().next().is_some();
        !broker.fenced && has_room
    }

    /// Creates the topic if there is none, and returns its number of partitions.
    ///
    /// # Errors
    /// COORDINATOR_NOT_AVAILABLE if the controller does not create it.
    pub async fn ensure(&self, resources: &CoordinatorResources) -> Result<usize, ErrorCode> {
        if let Some(count) = self.count(resources) {
            return Ok(count);
        }
        let topic = self.new_topic(&resources.metadata.image());
        self.create(resources, topic).await
    }

    fn new_topic(&self, image: &MetadataImage) -> NewTopic {
        // Groups must also work in a cluster with fewer brokers than the default replication
        // factor. Those that are down or cordoned count, or a topic that is created meanwhile would
        // keep too few replicas. The controller uses them only if the others are too few.
        let brokers = image.brokers().count();
        let brokers = i16::try_from(brokers.max(1)).unwrap_or(i16::MAX);
        NewTopic {
            name: Text::from_static(self.name),
            id: coordinator_topic_id(new_uuid()),
            partitions: self.partitions,
            replication_factor: self.replication_factor.min(brokers),
            assignments: Vec::new(),
            configs: self
                .configs
                .iter()
                .map(|(key, value)| (Text::from_static(key), Some(value.as_str().into())))
                .collect(),
        }
    }

    async fn create(
        &self,
        resources: &CoordinatorResources,
        topic: NewTopic,
    ) -> Result<usize, ErrorCode> {
        match resources.controller.create_topic(topic).await {
            Ok(()) => {
                // A controller on another node responds before this broker has applied the
                // metadata.
                let is_here = resources.metadata.until(|image| image.topic(self.name).is_some());
                let _ = tokio::time::timeout(self.commit_timeout, is_here).await;
                self.count(resources).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)
            }
            Err(error) => {
                let (name, reason) = (self.name, error.message);
                error!(topic = name, reason, "cannot create a coordinator's internal topic");
                Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
            }
        }
    }
}
