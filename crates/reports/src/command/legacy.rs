//! Commands as releases without ExecuteCommand send and serve them: disguised as settings.
//!
//! | Setting | In | Value |
//! | --- | --- | --- |
//! | `milena.balance.command` | IncrementalAlterConfigs of all brokers | JSON |
//! | `milena.ca.command` | IncrementalAlterConfigs of all brokers | JSON |
//! | `milena.skip.damaged` | IncrementalAlterConfigs of one broker | `TOPIC:PARTITION:START:END` |
//! | `milena.tier.restore` | CreateTopics | The topic's id, or empty |

use milena_cluster::metadata::image::ConfigResource;
use milena_protocol::api::create_topics::{
    CreateTopicsConfig, CreateTopicsRequest, CreateTopicsResponse, CreateTopicsTopic,
};
use milena_protocol::api::execute_command::ExecuteCommandResponse;
use milena_protocol::api::incremental_alter_configs::{
    IncrementalAlterConfigsConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResource,
    IncrementalAlterConfigsResponse,
};
use milena_protocol::error_code::ErrorCode;

use super::kinds::{Command, RestoreTopic, SkipDamaged, to_json};

const BALANCE: &str = "milena.balance.command";
const CA: &str = "milena.ca.command";
const SKIP_DAMAGED: &str = "milena.skip.damaged";
const RESTORE_TOPIC: &str = "milena.tier.restore";

/// The request that carries a command to an earlier release.
#[derive(Debug)]
pub enum LegacyRequest {
    Setting(IncrementalAlterConfigsRequest),
    Topic(CreateTopicsRequest),
}

impl LegacyRequest {
    /// Returns `None` for a command that no such release has.
    pub fn of(command: &Command) -> Option<Self> {
        let (key, value) = match command {
            Command::Balance(command) => (BALANCE, to_json(command)),
            Command::Ca(command) => (CA, to_json(command)),
            Command::SkipDamaged(SkipDamaged { topic, partition, offsets, .. }) => {
                (SKIP_DAMAGED, format!("{topic}:{partition}:{}:{}", offsets.start, offsets.end))
            }
            Command::RestoreTopic(restore) => return Some(Self::Topic(topic_request(restore))),
            Command::Mirror(_) | Command::LinkStep(_) | Command::AlterJobs(_) => return None,
        };
        let (name, value) = (key.into(), Some(value.into()));
        let resources = vec![IncrementalAlterConfigsResource {
            resource_type: ConfigResource::BROKER,
            resource_name: command.broker().map(|id| id.to_string().into()).unwrap_or_default(),
            configs: vec![IncrementalAlterConfigsConfig { name, config_operation: 0, value }],
        }];
        Some(Self::Setting(IncrementalAlterConfigsRequest { resources, validate_only: false }))
    }
}

fn topic_request(restore: &RestoreTopic) -> CreateTopicsRequest {
    let value = Some(restore.id.as_str().into());
    let topic = CreateTopicsTopic {
        name: restore.name.as_str().into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: vec![CreateTopicsConfig { name: RESTORE_TOPIC.into(), value }],
    };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

/// Decodes a resource of IncrementalAlterConfigs; `None` if it is an ordinary change. The error
/// describes a malformed command.
pub fn command_in_setting(
    resource: &IncrementalAlterConfigsResource,
) -> Option<Result<Command, String>> {
    let (ConfigResource::BROKER, [config]) = (resource.resource_type, &resource.configs[..]) else {
        return None;
    };
    let value = config.value.as_deref().unwrap_or_default();
    let command = match (config.name.as_str(), resource.resource_name.as_str()) {
        (BALANCE, "") => serde_json::from_str(value).ok().map(Command::Balance),
        (CA, "") => serde_json::from_str(value).ok().map(Command::Ca),
        (SKIP_DAMAGED, broker) => parse_skip(broker, value).map(Command::SkipDamaged),
        _ => return None,
    };
    Some(command.ok_or_else(|| format!("{} is malformed", config.name)))
}

fn parse_skip(broker: &str, value: &str) -> Option<SkipDamaged> {
    let mut parts = value.splitn(4, ':');
    Some(SkipDamaged {
        broker: broker.parse().ok()?,
        topic: parts.next()?.to_owned(),
        partition: parts.next()?.parse().ok()?,
        offsets: parts.next()?.parse().ok()?..parts.next()?.parse().ok()?,
    })
}

/// Decodes a topic of CreateTopics; `None` if it is an ordinary new topic.
pub fn command_in_topic(topic: &CreateTopicsTopic) -> Option<Command> {
    let config = topic.configs.iter().find(|config| config.name == RESTORE_TOPIC)?;
    let id = config.value.as_deref().unwrap_or_default().to_owned();
    Some(Command::RestoreTopic(RestoreTopic { name: topic.name.to_string(), id }))
}

/// Translates the response to a [`LegacyRequest::Setting`].
pub fn setting_result(mut response: IncrementalAlterConfigsResponse) -> ExecuteCommandResponse {
    response.responses.pop().map_or_else(missing_result, |result| ExecuteCommandResponse {
        throttle_time_ms: response.throttle_time_ms,
        error_code: result.error_code,
        error_message: result.error_message,
        ..Default::default()
    })
}

/// Translates the response to a [`LegacyRequest::Topic`].
pub fn topic_result(mut response: CreateTopicsResponse) -> ExecuteCommandResponse {
    response.topics.pop().map_or_else(missing_result, |result| ExecuteCommandResponse {
        throttle_time_ms: response.throttle_time_ms,
        error_code: result.error_code,
        error_message: result.error_message,
        topic_id: result.topic_id,
        num_partitions: result.num_partitions,
        replication_factor: result.replication_factor,
        ..Default::default()
    })
}

fn missing_result() -> ExecuteCommandResponse {
    ExecuteCommandResponse { error_code: ErrorCode::UNKNOWN_SERVER_ERROR, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_translate_to_the_released_settings_and_back() {
        let skip = r#"{"skip_damaged":
            {"broker":2,"topic":"t","partition":1,"offsets":{"start":5,"end":9}}}"#;
        for (json, expected) in [
            (r#"{"balance":{"command":"stop"}}"#, r#"milena.balance.command={"command":"stop"}"#),
            (r#"{"ca":{"revoke":{"node_id":4}}}"#, r#"milena.ca.command={"revoke":{"node_id":4}}"#),
            (skip, "milena.skip.damaged=t:1:5:9"),
            (r#"{"restore_topic":{"name":"t","id":"x"}}"#, "milena.tier.restore=x"),
        ] {
            let command: Command = serde_json::from_str(json).unwrap();
            let (key, value, decoded) = match LegacyRequest::of(&command).unwrap() {
                LegacyRequest::Setting(request) => {
                    let config = request.resources[0].configs[0].clone();
                    let decoded = command_in_setting(&request.resources[0]).map(Result::unwrap);
                    (config.name, config.value, decoded)
                }
                LegacyRequest::Topic(request) => {
                    let config = request.topics[0].configs[0].clone();
                    (config.name, config.value, command_in_topic(&request.topics[0]))
                }
            };
            assert_eq!(format!("{key}={}", value.unwrap()), expected);
            assert_eq!(decoded, Some(command));
        }
    }
}
