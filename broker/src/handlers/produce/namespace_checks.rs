//! The checks of a batch in a cluster with namespaces.
//!
//! They reject a batch only once the log knows that it is not the retry of a stored one, which its
//! producer would otherwise send elsewhere.

use std::sync::Arc;

use milena_client::dead_letters::notes;
use milena_cluster::metadata::image::{LETTER_NOTES_TOPIC, MetadataImage};
use milena_cluster::teams::FillLevel;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::record::validate::{
    Invalid, Rules, Scratch, Validated, validate, validate_contents,
};
use milena_protocol::record::{Batch, record::Record};
use milena_replication::peers::PeerPurpose;
use milena_replication::replicas::partition::{AppendReceipt, Partition, ProduceError};
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};
use milena_storage::ContentCheck;

use crate::broker::Broker;
use crate::request_steps::letter_notes;

/// The most bytes of a record's length, attributes and timestamp.
const MAX_RECORD_PREFIX_BYTES: usize = 16;
const NOTES_ARE_FULL: &str = "The topic __milena_dead_letters has no space for this user's notes. \
    Retry after its compaction, or have an administrator raise its segment.bytes.";

/// Which batches a topic does not take from a client.
#[derive(Clone, Debug)]
pub(super) enum Restriction {
    /// Its namespace is full. Tombstones pass, or a compacted topic could never shrink.
    Full(Arc<str>),
    /// Its namespace has also used up the reserve for tombstones.
    Exceeded(Arc<str>),
    /// All owners may write notes, but only about the dead letters that they may send back.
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
        let fill = image.namespaces().fill(&namespace.name);
        let is_exceeded = fill.disk.max(fill.bucket) == FillLevel::Exceeded;
        // Audit events must not be lost. Dead letters and due records let a queue drain, but a team
        // can repeat them at will, and they can wait in their queue.
        if PeerPurpose::is_own_writer(&context.client_id)
            && !(is_exceeded && PeerPurpose::is_job_writer(&context.client_id))
            && may(AclOperation::ClusterAction)
        {
            return None;
        }
        let limit = if fill.disk >= fill.bucket { "disk" } else { "bucket" };
        let (name, extent) =
            (&namespace.name, if is_exceeded { ", and the reserve for tombstones" } else { "" });
        let message = format!(
            "Namespace {name} has reached its {limit} limit{extent}. Delete or trim topics, or \
             have an administrator raise the limit; see `milena namespace describe {name}`."
        );
        Some(if is_exceeded { Self::Exceeded(message.into()) } else { Self::Full(message.into()) })
    }

    /// Calls `append` with a check that rejects what the topic does not take, and that is
    /// otherwise `inner`.
    #[cold]
    pub fn append(
        &self,
        broker: &Broker,
        context: &RequestContext,
        partition: &Partition,
        mut inner: Option<ContentCheck<'_>>,
        append: impl FnOnce(Option<ContentCheck<'_>>) -> Result<AppendReceipt, ProduceError>,
    ) -> Result<AppendReceipt, ProduceError> {
        append(Some(&mut |batch: &Batch<'_>, rules: &Rules, scratch: &mut Scratch| {
            let (validated, mut rejection) = self.check(broker, context, batch, rules, scratch)?;
            if matches!((self, &rejection), (Self::ForeignNotes, None))
                && !letter_notes::admit(broker, context, partition, batch.total_bytes())
            {
                rejection = Some(violation(NOTES_ARE_FULL));
            }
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
        let (mut is_admitted, mut plain_bytes) = (rules.is_compacted, 0);
        let validated = match is_admitted {
            true => validate_contents(batch, rules, scratch, |_, record| {
                plain_bytes += record.behind_timestamp().len() + MAX_RECORD_PREFIX_BYTES;
                is_admitted = is_admitted && self.admits(broker, context, record, plain_bytes);
            })?,
            false => validate(batch, rules, scratch)?,
        };
        Ok((validated, (!is_admitted).then(|| self.rejection())))
    }

    /// `plain_bytes` is the decompressed size of the batch up to the end of the record.
    fn admits(
        &self,
        broker: &Broker,
        context: &RequestContext,
        record: &Record<'_>,
        plain_bytes: usize,
    ) -> bool {
        match self {
            Self::Full(_) => record.value.is_none(),
            Self::Exceeded(_) => false,
            // A batch that the backup cannot decode would stop it for all teams.
            Self::ForeignNotes => {
                plain_bytes <= notes::MAX_BATCH_BYTES
                    && record.header_count() <= 1
                    && letter_notes::may_write(broker, context, record)
            }
        }
    }

    fn rejection(&self) -> Invalid {
        violation(match self {
            Self::Full(message) | Self::Exceeded(message) => message,
            Self::ForeignNotes => {
                "A note about dead letters needs Read on their topic and Write on the \
                 transactional id milena-dead-letters-TOPIC, and has at most 4 MiB."
            }
        })
    }
}

fn violation(message: &str) -> Invalid {
    let code = ErrorCode::POLICY_VIOLATION;
    Invalid { code, message: message.to_owned(), record_errors: Vec::new() }
}
