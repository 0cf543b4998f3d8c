//! Keeps schema validation off the topics and the brokers on which it would not work.

use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use super::features::{FeatureRange, MILENA_VERSION};
use super::machine::{Controller, ControllerError};
use crate::configs::{schema_validation, topic_keys};
use crate::metadata::image::{ConfigOverrides, ConfigResource, INTERNAL_TOPICS};

/// The registry could not be changed if its own topic were validated.
pub(super) const REGISTRY_TOPIC: &str = "_schemas";

impl Controller {
    /// Checks a change of a topic's overrides.
    pub(super) fn check_schema_validation(
        &self,
        topic: &str,
        before: &ConfigOverrides,
        after: &ConfigOverrides,
    ) -> Result<(), ControllerError> {
        let resolver = self.resolver();
        let Some(validation) = schema_validation(&resolver, topic, after) else { return Ok(()) };
        let reject = |why: String| {
            let message = format!("Topic {topic} cannot have schema validation: {why}.");
            Err(ControllerError::new(ErrorCode::INVALID_CONFIG, message))
        };
        if INTERNAL_TOPICS.contains(&topic) || topic == REGISTRY_TOPIC {
            return reject("it is an internal topic".to_owned());
        }
        let dead_letters = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE;
        let name = dead_letters.name();
        if resolver.with_own(after.get(name).map(Text::as_str), dead_letters) {
            return reject(format!(
                "it has {name}=true, and a dead-letter topic must accept any record"
            ));
        }
        let is_changed = schema_validation(&resolver, topic, before) != Some(validation);
        match self.image.brokers().find(|it| !it.is_milena()) {
            Some(broker) if is_changed => reject(format!(
                "broker {} runs Apache Kafka, which would ignore it. Replace or remove that \
                 broker first",
                broker.id
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a registering broker can lead the topics that validate schemas.
    pub(super) fn check_validating_topics(
        &self,
        features: &[FeatureRange],
    ) -> Result<(), ControllerError> {
        if features.iter().any(|(name, ..)| name == MILENA_VERSION) {
            return Ok(());
        }
        let resolver = self.resolver();
        let validating = self.image.configs().find(|(resource, overrides)| {
            resource.kind == ConfigResource::TOPIC
                && schema_validation(&resolver, &resource.name, overrides).is_some()
        });
        let Some((topic, _)) = validating else { return Ok(()) };
        let message = format!(
            "Topic {} has schema validation, which Apache Kafka would ignore. Start Milena on this \
             broker, or remove the topic's validation settings.",
            topic.name
        );
        Err(ControllerError::new(ErrorCode::UNSUPPORTED_VERSION, message))
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, NodeId, Offset};
    use milena_protocol::metadata_record::{MetadataRecord, RegisterBrokerRecord};

    use super::super::features::ranges;
    use super::*;

    const SETTING: &str = "confluent.value.schema.validation";

    fn controller(record: MetadataRecord) -> Controller {
        let mut controller = Controller::empty();
        controller.replay(Offset(1), LeaderEpoch(1), &[record]).unwrap();
        controller
    }

    #[test]
    fn validation_cannot_be_enabled_while_a_broker_of_kafka_is_registered() {
        let kafka = RegisterBrokerRecord { broker_id: NodeId(2), ..Default::default() };
        let controller = controller(kafka.into());
        let check = |value: &'static str| {
            let after = ConfigOverrides::from([(SETTING.into(), value.into())]);
            controller.check_schema_validation("t", &ConfigOverrides::new(), &after)
        };
        assert!(check("false").is_ok());
        assert!(check("true").unwrap_err().message.contains("broker 2 runs Apache Kafka"));
    }

    #[test]
    fn a_broker_of_kafka_cannot_register_while_a_topic_validates() {
        for (value, is_admitted) in [("true", false), ("false", true)] {
            let topic = ConfigResource::topic("t".into());
            let controller = controller(topic.record(SETTING.into(), Some(value.into())));
            assert!(controller.check_validating_topics(&ranges()).is_ok());
            assert_eq!(controller.check_validating_topics(&[]).is_ok(), is_admitted);
        }
    }
}
