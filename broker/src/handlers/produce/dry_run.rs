//! Predicts from this node's metadata whether a topic accepts a record, without appending it.

use milena_cluster::metadata::image::TopicImage;
use milena_cluster::mirror::ledger::TopicLinkage;
use milena_protocol::ids::Timestamp;
use milena_protocol::record::batch::Batch;
use milena_protocol::record::expected_offset::ConditionalAppend;
use milena_protocol::record::validate::{Invalid, Rules, Scratch, Validated, validate};
use milena_runtime::request::RequestContext;
use milena_storage::{AppendError, LogCompression, LogConfig, check_batch, single_batch};

use super::namespace_checks::Restriction;
use crate::broker::Broker;
use crate::services::registry::RegistryView;

/// The checks that the leaders of a topic apply to the records of one client.
pub struct ProduceDryRun<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    config: LogConfig,
    restriction: Option<Restriction>,
    /// Only for a topic with schema validation.
    schemas: Option<RegistryView>,
}

impl<'a> ProduceDryRun<'a> {
    /// Prepares the checks for records without an expected offset.
    ///
    /// # Errors
    /// Why the topic accepts no such record.
    pub async fn new(
        broker: &'a Broker,
        context: &'a RequestContext,
        topic: &TopicImage,
    ) -> Result<Self, String> {
        let (image, name) = (broker.metadata.image_owned(), topic.name().as_str());
        if let Some(why) = TopicLinkage::of(&image, topic.id()).and_then(|it| it.rejection(name)) {
            return Err(why);
        }
        let mut config = broker.replicas.log_config(&image, name);
        if config.conditional_append == ConditionalAppend::Required {
            return Err("this topic accepts only conditional appends; choose another".to_owned());
        }
        // The size after the leader's compression depends on the other records of the batch.
        config.compression = LogCompression::Producer;
        let schemas = match config.schema_validation {
            Some(_) => Some(broker.started_registry().final_view().await),
            None => None,
        };
        let restriction = Restriction::of(&image, broker, context, name);
        Ok(Self { broker, context, config, restriction, schemas })
    }

    /// Checks an uncompressed batch of one record that is produced now. It may decode the record.
    ///
    /// # Errors
    /// Why the topic rejects the record.
    pub fn check(&self, bytes: &[u8], now: Timestamp) -> Result<(), String> {
        let check = &mut |batch: &Batch<'_>, rules: &Rules, scratch: &mut Scratch| {
            self.check_contents(batch, rules, scratch)
        };
        let checked = single_batch(bytes).and_then(|it| check_batch(it, &self.config, now, check));
        checked.map_err(|error| match error {
            AppendError::Invalid { message, mut record_errors, .. } => {
                record_errors.pop().map_or(message, |(_, reason)| reason)
            }
            error => error.to_string(),
        })
    }

    fn check_contents(
        &self,
        batch: &Batch<'_>,
        rules: &Rules,
        scratch: &mut Scratch,
    ) -> Result<(Validated, Option<Invalid>), Invalid> {
        let (validated, rejection) = match &self.restriction {
            Some(it) => it.check(self.broker, self.context, batch, rules, scratch)?,
            None => (validate(batch, rules, scratch)?, None),
        };
        match self.config.schema_validation.as_deref().zip(self.schemas.as_ref()) {
            Some(schemas) if rejection.is_none() => {
                self.broker.registry.validate(schemas, batch, rules, scratch)
            }
            _ => Ok((validated, rejection)),
        }
    }
}
