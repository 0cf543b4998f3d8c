//! Topics that the node writes itself, and creates if they are missing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use milena_client::error::ClientError;
use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_cluster::controller::topics::NewTopic;
use milena_replication::peers::{BrokerConnector, PeerPurpose};
use milena_runtime::jobs::Failure;
use milena_runtime::metadata::MetadataCache;
use milena_runtime::system::entropy::new_uuid;

use crate::broker::Broker;
use crate::controller::Controllers;
use crate::controller::active_controller::ActiveController;

/// The timeout of one attempt to write records.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// A topic with one partition, and the producer that writes it.
pub(super) struct OwnTopic {
    pub name: Arc<str>,
    retention_ms: &'static str,
    replication_factor: i16,
    metadata: Arc<MetadataCache>,
    controller: ActiveController,
    network: BrokerConnector,
    /// `None` until the first write, and after an error.
    producer: Option<Producer>,
}

impl OwnTopic {
    pub fn new(
        broker: &Broker,
        name: &str,
        retention_ms: &'static str,
        purpose: PeerPurpose,
    ) -> Self {
        let Controllers { local, link, .. } = &broker.controllers;
        let image = broker.metadata.image();
        Self {
            name: name.into(),
            retention_ms,
            replication_factor: broker.resolver(&image).automatic_replication_factor(),
            metadata: broker.metadata.clone(),
            controller: ActiveController::new(local.clone(), &link.listener, &broker.config),
            network: BrokerConnector::new(purpose, &broker.config, broker.metadata.clone()),
            producer: None,
        }
    }

    /// Makes one attempt to write records, and removes the acknowledged ones.
    pub async fn write(&mut self, records: &mut VecDeque<NewRecord>) -> Result<(), Failure> {
        let Err(error) = self.produce(records).await else { return Ok(()) };
        let failure = Failure::of_topic(&self.name, &error);
        let is_rejected = error.code().is_some_and(|code| !code.is_retriable());
        Err(if is_rejected { failure.permanent() } else { failure })
    }

    async fn produce(&mut self, records: &mut VecDeque<NewRecord>) -> Result<(), ClientError> {
        self.ensure().await;
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => Producer::new(self.network.client().await?, options()).without_size_limit(),
        };
        let mut sent = Vec::with_capacity(records.len());
        for record in &*records {
            sent.push(producer.send(record.clone()).await?);
        }
        for delivery in sent {
            delivery.wait().await?;
            records.pop_front();
        }
        self.producer = Some(producer);
        Ok(())
    }

    /// Creates the topic if it does not exist. A failure surfaces in the write that follows.
    pub async fn ensure(&self) {
        let name = &*self.name;
        if self.metadata.image().topic(name).is_some() {
            return;
        }
        let topic = NewTopic {
            name: name.into(),
            id: new_uuid(),
            // A single partition gives a total order.
            partitions: 1,
            replication_factor: self.replication_factor,
            assignments: Vec::new(),
            configs: vec![
                // The brokers' default may be compaction, which ignores the retention.
                ("cleanup.policy".into(), Some("delete".into())),
                ("retention.ms".into(), Some(self.retention_ms.into())),
            ],
        };
        match self.controller.create_topic(topic).await {
            Ok(()) => info!(topic = name, "topic created"),
            Err(rejected) => {
                let (code, error) = (rejected.code, rejected.message);
                debug!(topic = name, %code, error, "topic not created");
            }
        }
    }
}

fn options() -> ProducerOptions {
    ProducerOptions {
        linger: Duration::ZERO,
        delivery_timeout: DELIVERY_TIMEOUT,
        create_topics: false,
        ..ProducerOptions::default()
    }
}
