//! Topics: creation, deletion, new partitions, lists.

use std::sync::Arc;

use milena_protocol::api::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use milena_protocol::api::create_topics::{
    CreateTopicsConfig, CreateTopicsReplicaAssignment, CreateTopicsRequest, CreateTopicsTopic,
    CreateTopicsTopicResult,
};
use milena_protocol::api::delete_topics::{DeleteTopicsRequest, DeleteTopicsTopic};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, PartitionIndex, Uuid};

use super::ask::{Admin, Each};
use super::configs::{ConfigEntry, ConfigSource};
use crate::client::Topics;
use crate::error::{ClientError, Refused};
use crate::metadata::Topic;

/// A topic to create.
#[derive(Clone, Debug)]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The number of partitions; −1 for the broker's default.
    pub partitions: i32,
    /// The replication factor; −1 for the broker's default.
    pub replication_factor: i16,
    /// The replicas of each partition, as an alternative to `partitions` and `replication_factor`.
    pub assignment: Vec<Vec<NodeId>>,
    /// Settings that differ from the broker's defaults.
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    /// Describes a topic with the broker's default partition count and replication factor.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            partitions: -1,
            replication_factor: -1,
            assignment: Vec::new(),
            configs: Vec::new(),
        }
    }

    /// Sets the number of partitions.
    #[must_use]
    pub fn partitions(mut self, count: i32) -> Self {
        self.partitions = count;
        self
    }

    /// Sets the replication factor.
    #[must_use]
    pub fn replication_factor(mut self, count: i16) -> Self {
        self.replication_factor = count;
        self
    }

    /// Adds a setting.
    #[must_use]
    pub fn config(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.configs.push((name.into(), value.into()));
        self
    }
}

/// A created topic, as far as the broker reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreatedTopic {
    /// The topic id; zero if the broker does not report it.
    pub id: Uuid,
    /// The number of partitions; −1 if the broker does not report it.
    pub partitions: i32,
    /// The replication factor; −1 if the broker does not report it.
    pub replication_factor: i16,
}

impl Admin {
    /// Creates topics. With `validate_only`, only checks whether they could be created.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Each<CreatedTopic>, ClientError> {
        let results = self.send_create_topics(topics, validate_only).await?;
        let created = |result: &CreateTopicsTopicResult| {
            Refused::check(result.error_code, result.error_message.as_deref())?;
            Ok(CreatedTopic {
                id: result.topic_id,
                partitions: result.num_partitions,
                replication_factor: result.replication_factor,
            })
        };
        let each = results.iter().map(|result| (result.name.to_string(), created(result)));
        Ok(each.collect())
    }

    /// Returns the settings that a topic would get if it were created now. They are empty without
    /// the permission to describe its settings.
    ///
    /// # Errors
    /// When there is no response, or the topic could not be created.
    pub async fn new_topic_configs(
        &self,
        topic: NewTopic,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let mut entries = Vec::new();
        for result in self.send_create_topics(&[topic], true).await? {
            Refused::check(result.error_code, result.error_message.as_deref())
                .map_err(|rejected| rejected.of(format!("topic {}", result.name)))?;
            entries.extend(result.configs.into_iter().flatten().map(|config| ConfigEntry {
                name: config.name.to_string(),
                value: config.value.map(|value| value.to_string()),
                source: ConfigSource::from_number(config.config_source),
                is_read_only: config.read_only,
                is_sensitive: config.is_sensitive,
                documentation: None,
            }));
        }
        Ok(entries)
    }

    async fn send_create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<CreateTopicsTopicResult>, ClientError> {
        let request = CreateTopicsRequest {
            topics: topics.iter().map(wanted).collect(),
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        Ok(self.client.ask_controller(&request).await?.topics)
    }

    /// Deletes topics with all their records.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn delete_topics(&self, names: &[&str]) -> Result<Each<()>, ClientError> {
        self.delete_topics_by_id(&Vec::from_iter(names.iter().map(|it| (*it, Uuid::ZERO)))).await
    }

    /// Like [`Admin::delete_topics`], but takes each name with its [`Topic::id`]. A topic that has
    /// been recreated since then stays, and fails with UNKNOWN_TOPIC_ID. The zero id selects
    /// whichever topic has the name.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn delete_topics_by_id(
        &self,
        topics: &[(&str, Uuid)],
    ) -> Result<Each<()>, ClientError> {
        let names: Vec<&str> = topics.iter().map(|(name, _)| *name).collect();
        let wanted = |&(name, topic_id): &(&str, Uuid)| DeleteTopicsTopic {
            name: (topic_id == Uuid::ZERO).then(|| name.into()),
            topic_id,
        };
        let request = DeleteTopicsRequest {
            topics: topics.iter().map(wanted).collect(),
            topic_names: names.iter().map(|name| (*name).into()).collect(),
            timeout_ms: self.timeout_ms(),
        };
        let response = self.client.ask_controller(&request).await?;
        self.client.forget(&names);
        let each = response.responses.iter().map(|result| {
            let requested = || topics.iter().find(|it| it.1 == result.topic_id).map(|it| it.0);
            let name = result.name.as_deref().or_else(requested).unwrap_or_default();
            let message = match result.error_code {
                ErrorCode::UNKNOWN_TOPIC_ID => {
                    Some("it was deleted in the meantime; any new topic of this name is kept")
                }
                _ => result.error_message.as_deref(),
            };
            (name.to_owned(), Refused::check(result.error_code, message))
        });
        Ok(each.collect())
    }

    /// Grows a topic to `count` partitions. Keys may map to other partitions from then on.
    ///
    /// # Errors
    /// When there is no response, or the controller rejects the request.
    pub async fn create_partitions(&self, topic: &str, count: i32) -> Result<(), ClientError> {
        self.grow_topic(topic, count, false).await
    }

    /// Like [`Admin::create_partitions`]. With `validate_only`, only validates the change.
    ///
    /// # Errors
    /// As [`Admin::create_partitions`].
    pub async fn grow_topic(
        &self,
        topic: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let wanted = CreatePartitionsTopic { name: topic.into(), count, assignments: None };
        let request = CreatePartitionsRequest {
            topics: vec![wanted],
            timeout_ms: self.timeout_ms(),
            validate_only,
        };
        let response = self.client.ask_controller(&request).await?;
        self.client.forget(&[topic]);
        for result in &response.results {
            Refused::check(result.error_code, result.error_message.as_deref())
                .map_err(|rejected| rejected.of(format!("topic {topic}")))?;
        }
        Ok(())
    }

    /// Returns all topics, sorted by name.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn list_topics(&self) -> Result<Vec<Arc<Topic>>, ClientError> {
        let metadata = self.client.refresh(Topics::All, false).await?;
        Ok(metadata.topics.values().cloned().collect())
    }

    /// Describes one topic. Never creates it.
    ///
    /// # Errors
    /// When there is no response, or the topic does not exist.
    pub async fn describe_topic(&self, name: &str) -> Result<Arc<Topic>, ClientError> {
        let metadata = self.client.refresh(Topics::Named(&[name]), false).await?;
        match metadata.topic(name) {
            Some(topic) => Ok(Arc::clone(topic)),
            None => {
                let code = metadata.troubles.get(name).copied().unwrap_or_default();
                Err(Refused { code, message: None }.of(format!("topic {name}")))
            }
        }
    }
}

fn wanted(topic: &NewTopic) -> CreateTopicsTopic {
    let is_assigned = !topic.assignment.is_empty();
    let assigned =
        (0..).zip(&topic.assignment).map(|(index, brokers)| CreateTopicsReplicaAssignment {
            partition_index: PartitionIndex(index),
            broker_ids: brokers.clone(),
        });
    CreateTopicsTopic {
        name: topic.name.as_str().into(),
        num_partitions: if is_assigned { -1 } else { topic.partitions },
        replication_factor: if is_assigned { -1 } else { topic.replication_factor },
        assignments: assigned.collect(),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreateTopicsConfig {
                name: name.as_str().into(),
                value: Some(value.as_str().into()),
            })
            .collect(),
    }
}
