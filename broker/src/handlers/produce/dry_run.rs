//! Predicts from this node's metadata whether a topic accepts a record, without appending it.

use milena_cluster::configs::queues::accepted_delay_ms;
use milena_cluster::configs::{schema_validation, topic_keys};
use milena_cluster::metadata::image::{ConfigResource, TopicImage};
use milena_cluster::mirror::ledger::TopicLinkage;
use milena_protocol::ids::Timestamp;
use milena_protocol::record::batch::{Batch, TimestampType};
use milena_protocol::record::deliver_at::check_delivery_times;
use milena_protocol::record::expected_offset::ConditionalAppend;
use milena_protocol::record::schema_validation::SchemaValidation;
use milena_protocol::record::validate::{Invalid, Rules, Scratch};
use milena_runtime::request::RequestContext;

use super::namespace_checks::Restriction;
use crate::broker::Broker;
use crate::services::registry::RegistryView;

/// The checks that the leaders of a topic apply to the records of one client.
pub struct ProduceDryRun<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    is_compacted: bool,
    max_bytes: usize,
    max_delay_ms: Option<i64>,
    restriction: Option<Restriction>,
    schemas: Option<(SchemaValidation, RegistryView)>,
    scratch: Scratch,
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
        let settings = broker.resolver(&image);
        let mode = settings.topic(name, topic_keys::MILENA_CONDITIONAL_APPEND);
        if mode == ConditionalAppend::Required {
            return Err("this topic accepts only conditional appends; choose another".to_owned());
        }
        let overrides = image.config(&ConfigResource::topic(name.into()));
        let schemas = match overrides.and_then(|it| schema_validation(&settings, name, it)) {
            Some(validation) => Some((validation, broker.started_registry().final_view().await)),
            None => None,
        };
        Ok(Self {
            broker,
            context,
            is_compacted: settings.topic(name, topic_keys::CLEANUP_POLICY).compact,
            max_bytes: settings.topic(name, topic_keys::MAX_MESSAGE_BYTES) as usize,
            max_delay_ms: accepted_delay_ms(&image, name),
            restriction: Restriction::of(&image, broker, context, name),
            schemas,
            scratch: Scratch::default(),
        })
    }

    /// Checks an uncompressed batch of one record that is produced now. It may decode the record.
    ///
    /// # Errors
    /// Why the topic rejects the record.
    pub fn check(&mut self, bytes: &[u8], has_key: bool, now: Timestamp) -> Result<(), String> {
        if self.is_compacted && !has_key {
            return Err("it has no key, and the topic is compacted".to_owned());
        }
        if bytes.len() > self.max_bytes {
            return Err(format!("it exceeds the topic's max.message.bytes of {}", self.max_bytes));
        }
        let (batch, _) = Batch::parse(bytes).map_err(|error| error.to_string())?;
        self.check_contents(&batch, now).map_err(|mut invalid| {
            invalid.record_errors.pop().map_or(invalid.message, |(_, reason)| reason)
        })
    }

    fn check_contents(&mut self, batch: &Batch<'_>, now: Timestamp) -> Result<(), Invalid> {
        let (broker, scratch) = (self.broker, &mut self.scratch);
        let rules = &Rules {
            now,
            timestamp_type: TimestampType::CreateTime,
            before_max_ms: i64::MAX,
            after_max_ms: i64::MAX,
            is_compacted: self.is_compacted,
            max_plain_record_bytes: usize::MAX,
            walk_records: true,
        };
        if let Some(max_ms) = self.max_delay_ms {
            check_delivery_times(batch, now, max_ms, scratch)?;
        }
        if let Some(restriction) = &self.restriction {
            let (_, rejection) = restriction.check(broker, self.context, batch, rules, scratch)?;
            rejection.map_or(Ok(()), Err)?;
        }
        let Some((validation, view)) = &self.schemas else { return Ok(()) };
        let (_, rejection) = broker.registry.validate((validation, view), batch, rules, scratch)?;
        rejection.map_or(Ok(()), Err)
    }
}
