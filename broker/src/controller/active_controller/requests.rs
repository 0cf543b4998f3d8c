//! Requests that a broker sends to the active controller on its own behalf.

use milena_cluster::controller::ControllerError;
use milena_cluster::controller::topics::NewTopic;
use milena_cluster::wire::{ControllerApi, producer_ids, producer_ids_request};
use milena_protocol::api::alter_partition::{AlterPartitionRequest, AlterPartitionResponse};
use milena_protocol::api::create_topics::{
    CreateTopicsConfig, CreateTopicsReplicaAssignment, CreateTopicsRequest, CreateTopicsTopic,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::BrokerEpoch;
use milena_replication::replicas::isr_changes::ControllerChannel;
use milena_runtime::system::entropy::new_uuid;

use super::ActiveController;
use crate::controller::handle::DecisionContext;

/// How long the controller may take to create a topic.
const TIMEOUT_MS: i32 = 30_000;

impl ActiveController {
    /// Creates a topic, unless it exists.
    ///
    /// # Errors
    /// When the controller rejects the request or no active controller responds.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<(), ControllerError> {
        let rejected = self.try_creation(topic, false).await?;
        rejected
            .filter(|rejected| rejected.code != ErrorCode::TOPIC_ALREADY_EXISTS)
            .map_or(Ok(()), Err)
    }

    /// Returns whether a topic exists, even if this node's metadata does not have it yet.
    ///
    /// # Errors
    /// When no active controller responds.
    pub async fn has_topic(&self, name: &'static str) -> Result<bool, ErrorCode> {
        let topic = NewTopic {
            name: name.into(),
            id: new_uuid(),
            partitions: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        let rejected = self.try_creation(topic, true).await.map_err(|error| error.code)?;
        match rejected.map(|rejected| rejected.code) {
            Some(code) if code.is_retriable() => Err(code),
            code => Ok(code == Some(ErrorCode::TOPIC_ALREADY_EXISTS)),
        }
    }

    /// Returns the controller's rejection, if any.
    async fn try_creation(
        &self,
        topic: NewTopic,
        validate_only: bool,
    ) -> Result<Option<ControllerError>, ControllerError> {
        let code = |code: ErrorCode| ControllerError::new(code, code.to_string());
        Ok(if self.local().is_active() {
            let created = self.local().call(move |it, _| it.create_topics(&[topic], validate_only));
            created.await.map_err(code)?.into_iter().find_map(Result::err)
        } else {
            let request = CreateTopicsRequest { validate_only, ..creation(topic) };
            let response = self.send(&request).await.map_err(code)?;
            let topic = response.topics.into_iter().find(|topic| !topic.error_code.is_none());
            topic.map(|topic| {
                let message = topic.error_message.unwrap_or_default();
                ControllerError::new(topic.error_code, message.as_str())
            })
        })
    }

    /// Submits a request to the active controller, on this node or another one.
    ///
    /// # Errors
    /// NOT_CONTROLLER or BROKER_NOT_AVAILABLE if no response arrived. The controller may still have
    /// applied the request.
    pub async fn decided<R>(&self, request: R) -> Result<R::Response, ErrorCode>
    where
        R: ControllerApi + Send + Sync + 'static,
        R::Response: Send,
    {
        if !self.local().is_active() {
            return self.send(&request).await;
        }
        let decide = move |DecisionContext { controller, sessions, now }: DecisionContext<'_>| {
            request.decide(now, controller, sessions)
        };
        self.local().call_for_node(decide).await
    }

    /// Allocates a block of producer ids to this broker and returns its start and end (KIP-730).
    ///
    /// # Errors
    /// When the controller rejects the request or no active controller responds.
    pub async fn allocate_producer_ids(&self, epoch: BrokerEpoch) -> Result<(i64, i64), ErrorCode> {
        let request = producer_ids_request(self.local().node(), epoch);
        producer_ids(&self.decided(request).await?)
    }
}

impl ControllerChannel for ActiveController {
    async fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> Result<AlterPartitionResponse, ErrorCode> {
        self.decided(request).await
    }
}

fn creation(topic: NewTopic) -> CreateTopicsRequest {
    let config = |(name, value)| CreateTopicsConfig { name, value };
    let assignment = |(partition_index, broker_ids)| CreateTopicsReplicaAssignment {
        partition_index,
        broker_ids,
    };
    let topic = CreateTopicsTopic {
        name: topic.name,
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.into_iter().map(assignment).collect(),
        configs: topic.configs.into_iter().map(config).collect(),
    };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false }
}
