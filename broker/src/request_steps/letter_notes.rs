//! Keeps teams apart in the one topic that notes which dead letters were sent back.
//!
//! The owners of namespaces have Write on that topic, but not Read. So only Fetch serves them
//! notes, and only those about the topics that they may read.

use bytes::Bytes;
use milena_client::dead_letters::DeadLetterTopic;
use milena_cluster::client_state::StateLevel;
use milena_cluster::metadata::image::{MetadataImage, TopicImage};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};
use milena_protocol::record::budget::max_record_bytes;
use milena_protocol::record::rebuild::{self, stream};
use milena_protocol::record::run::Batches;
use milena_protocol::record::{Batch, record::Record};
use milena_replication::replicas::partition::Partition;
use milena_runtime::limits::state_budget::Origin;
use milena_runtime::request::RequestContext;
use milena_runtime::security::{AclOperation, AclResource};

use crate::broker::Broker;

/// The limit of the topic's size for owners. It is in segments, because compaction frees no less.
const MAX_SEGMENTS: usize = 8;
/// A fetch copies no further batch once it has copied this much.
const MAX_COPIED_BYTES: usize = 4 << 20;

/// The topic that a note is about. Only one spelling of a key counts, or compaction would not bound
/// the number of notes.
fn noted_topic<'a>(image: &'a MetadataImage, note: &Record<'_>) -> Option<&'a TopicImage> {
    let key = std::str::from_utf8(note.key?).ok()?;
    let (id, index) = key.rsplit_once(' ')?;
    let (topic, index) =
        (image.topic_by_id(Uuid::parse(id)?)?, PartitionIndex(index.parse().ok()?));
    topic.partition(index)?;
    (key == format!("{} {index}", topic.id())).then_some(topic)
}

/// Whether a client may send back the dead letters that a note is about. Read on their topic is
/// not enough: a team that shares it would lose the letters that the note marks.
pub fn may_write(broker: &Broker, context: &RequestContext, note: &Record<'_>) -> bool {
    let image = broker.metadata.image();
    let Some(topic) = noted_topic(&image, note) else { return false };
    let id = DeadLetterTopic::transactional_id(topic.name());
    broker.allows(context, AclOperation::Read, AclResource::Topic(topic.name()))
        && broker.allows(context, AclOperation::Write, AclResource::TransactionalId(&id))
}

/// Counts a batch if the topic, which belongs to no namespace, has space for it. The last quarter
/// is kept for the clients that have written little.
pub fn admit(broker: &Broker, context: &RequestContext, notes: &Partition, bytes: usize) -> bool {
    let config = broker.replicas.log_config(&broker.metadata.image(), notes.topic());
    let level = StateLevel {
        used_bytes: usize::try_from(notes.reader().size_bytes()).unwrap_or(usize::MAX),
        limit_bytes: MAX_SEGMENTS.saturating_mul(config.segment_bytes as usize),
    };
    let origin = Origin::of(context).to_string();
    broker.letter_notes_growth.lock().admit(level, level, &origin, bytes).is_ok()
}

/// Copies the first of the fetched batches without the notes about topics that a client may not
/// read. `copied_bytes` is the size of the fetch's earlier copies.
///
/// # Errors
/// If a batch is unreadable. To omit it would have dead letters sent back twice.
pub fn visible(
    broker: &Broker,
    context: &RequestContext,
    batches: &[u8],
    copied_bytes: usize,
) -> Result<Bytes, ErrorCode> {
    let (image, authorizer) = (broker.metadata.image_owned(), &broker.security.authorizer);
    let is_visible = |note: &Record<'_>| {
        noted_topic(&image, note).is_some_and(|topic| {
            let resource = AclResource::Topic(topic.name());
            authorizer.sees(&context.peer.requester, AclOperation::Read, resource)
        })
    };
    let mut kept = Vec::new();
    let copied = Batches::new(batches).try_for_each(|batch| {
        let is_full = copied_bytes + kept.len() >= MAX_COPIED_BYTES;
        if is_full { Some(()) } else { copy_batch(&batch, is_visible, &mut kept) }
    });
    match copied {
        _ if !milena_storage::is_intact(batches) => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        Some(()) => Ok(kept.into_boxed_slice().into()),
        None => Err(ErrorCode::CORRUPT_MESSAGE),
    }
}

/// A batch without a visible note stays as an empty one, which moves the consumer on.
fn copy_batch(
    batch: &Batch<'_>,
    is_visible: impl Fn(&Record<'_>) -> bool,
    out: &mut Vec<u8>,
) -> Option<()> {
    let (limit_bytes, mut visible, mut rebuilt) = (max_record_bytes(), 0, Vec::new());
    if !batch.attributes().is_control() {
        // A rebuilt batch gets a new checksum, which would hide damage.
        batch.verify_crc().ok()?;
        stream::visit_records(batch, limit_bytes, |note| visible += i32::from(is_visible(note)))
            .ok()?;
    }
    if batch.attributes().is_control() || visible == batch.record_count() {
        out.extend_from_slice(batch.bytes());
        return Some(());
    }
    match visible {
        0 => rebuild::empty(batch, &mut rebuilt),
        _ => stream::rebuild(batch, limit_bytes, is_visible, None, &mut rebuilt).ok()?,
    }
    out.append(&mut rebuilt);
    Some(())
}
