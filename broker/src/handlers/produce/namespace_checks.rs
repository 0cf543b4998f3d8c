//! The checks of a batch in a cluster with namespaces.
//!
//! They reject a batch only once the log knows that it is not the retry of a stored one, which its
//! producer would otherwise send elsewhere.

use std::sync::Arc;

use milena_cluster::metadata::image::{LETTER_NOTES_TOPIC, MetadataImage};
use milena_cluster::teams::FillLevel;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::record::validate::{
    Invalid, Rules, Scratch, Validated, validate, validate_contents,
};
use milena_protocol::record::{Batch, record::Record};
use milena_replication::peers::PeerPurpose;
use milena_replication::replicas::partition::{AppendReceipt, ProduceError};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_storage::ContentCheck;

use crate::broker::Broker;

/// Which batches a topic does not take from a client.
#[derive(Clone, Debug)]
pub(super) enum Restriction {
    /// Its namespace is full. Tombstones pass, or a compacted topic could never shrink.
    Full(Arc<str>),
    /// All owners may write notes about dead letters, but only about the topics that they read.
    ForeignNotes,
}

impl Restriction {
    #[inline]
    pub fn of(
        image: &MetadataImage,
        broker: &Broker,
        context: &RequestContext,
        topic: &str,
    ) -> Option<Self> {
        let namespaces = image.namespaces();
        let is_restricted = !namespaces.is_empty()
            && (topic == LETTER_NOTES_TOPIC || namespaces.full_one_of(topic).is_some());
        if is_restricted { Self::for_client(image, broker, context, topic) } else { None }
    }

    #[cold]
    fn for_client(
        image: &MetadataImage,
        broker: &Broker,
        context: &RequestContext,
        topic: &str,
    ) -> Option<Self> {
        let (authorizer, requester) = (&broker.security.authorizer, &context.peer.requester);
        let may = |operation| authorizer.sees(requester, operation, AclResource::Cluster);
        let Some(namespace) = image.namespaces().full_one_of(topic) else {
            let is_exempt = may(AclOperation::ClusterAction) || may(AclOperation::Alter);
            return (!is_exempt).then_some(Self::ForeignNotes);
        };
        // Dead letters and due records let a queue drain, and audit events must not be lost.
        if PeerPurpose::is_own_writer(&context.client_id) && may(AclOperation::ClusterAction) {
            return None;
        }
        let is_disk = image.namespaces().fill(&namespace.name).disk == FillLevel::Full;
        let (name, limit) = (&namespace.name, if is_disk { "disk" } else { "bucket" });
        let message = format!(
            "Namespace {name} has reached its {limit} limit. Delete or trim topics, or have an \
             administrator raise the limit; see `milena namespace describe {name}`."
        );
        Some(Self::Full(message.into()))
    }

    /// Calls `append` with a check that rejects what the topic does not take, and that is
    /// otherwise `inner`.
    #[cold]
    pub fn append(
        &self,
        broker: &Broker,
        context: &RequestContext,
        mut inner: Option<ContentCheck<'_>>,
        append: impl FnOnce(Option<ContentCheck<'_>>) -> Result<AppendReceipt, ProduceError>,
    ) -> Result<AppendReceipt, ProduceError> {
        append(Some(&mut |batch: &Batch<'_>, rules: &Rules, scratch: &mut Scratch| {
            let (validated, rejection) = self.check(broker, context, batch, rules, scratch)?;
            match &mut inner {
                Some(inner) if rejection.is_none() => inner(batch, rules, scratch),
                _ => Ok((validated, rejection)),
            }
        }))
    }

    /// Validates a batch as a [`ContentCheck`] does.
    pub fn check(
        &self,
        broker: &Broker,
        context: &RequestContext,
        batch: &Batch<'_>,
        rules: &Rules,
        scratch: &mut Scratch,
    ) -> Result<(Validated, Option<Invalid>), Invalid> {
        let mut is_admitted = rules.is_compacted;
        let validated = match is_admitted {
            true => validate_contents(batch, rules, scratch, |_, record| {
                is_admitted = is_admitted && self.admits(broker, context, record);
            })?,
            false => validate(batch, rules, scratch)?,
        };
        Ok((validated, (!is_admitted).then(|| self.rejection())))
    }

    fn admits(&self, broker: &Broker, context: &RequestContext, record: &Record<'_>) -> bool {
        if let Self::Full(_) = self {
            return record.value.is_none();
        }
        let key = record.key.and_then(|key| std::str::from_utf8(key).ok());
        let image = broker.metadata.image();
        // Any other key would keep the topic from being compacted.
        let topic = key.and_then(|key| {
            let (id, index) = key.rsplit_once(' ')?;
            let topic = image.topic_by_id(Uuid::parse(id)?)?;
            topic.partition(PartitionIndex(index.parse().ok()?)).map(|_| topic)
        });
        topic.is_some_and(|it| {
            broker.allows(context, AclOperation::Read, AclResource::Topic(it.name()))
        })
    }

    fn rejection(&self) -> Invalid {
        let message = match self {
            Self::Full(message) => message,
            Self::ForeignNotes => "A note about dead letters needs Read on their topic.",
        };
        let code = ErrorCode::POLICY_VIOLATION;
        Invalid { code, message: message.to_owned(), record_errors: Vec::new() }
    }
}
