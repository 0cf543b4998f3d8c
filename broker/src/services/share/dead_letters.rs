//! Writes a share partition's dead-letter records (KIP-1191).
//!
//! While the group's dead-letter topic is unusable, the records are kept and the node reports it.
//! Apache Kafka archives them instead, and their dead letters are lost.

use std::sync::Arc;
use std::time::Duration;

use milena_client::dead_letters::kept_header_name;
use milena_cluster::copy_grants::check_dead_letters;
use milena_cluster::metadata::image::MetadataImage;
use milena_coordinators::share::letter_route::{
    DeadLetterRoute, DeadLetterRouteError, letter_route,
};
use milena_coordinators::share::partition::{DeadLetters, DropReason, DroppedRecords, ShareInput};
use milena_protocol::ids::Offset;
use milena_reports::health::HeldLetters;
use milena_storage::{ReadError, ReadLimit};
use tokio::time::{Instant, timeout_at};

use super::copies::CopyRequest;
use super::dead_letter_writer::DeadLetterAddress;
use super::partition::LiveSharePartition;

/// How long to wait for a usable dead-letter topic. The share partition then checks whether the
/// group still exists, and starts over.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of bytes per log read.
const READ_BYTES: usize = 1 << 20;

impl LiveSharePartition {
    pub(super) async fn write_letters(self: Arc<Self>, letters: Vec<DeadLetters>) {
        let mut end = Offset::ZERO;
        let result = match self.usable_route().await {
            Ok(Some(route)) => self.write_all(&route, &letters, &mut end).await,
            // The state machine drops and counts them once it has the group's new settings.
            Ok(None) => Ok(()),
            Err(why) => Err(why),
        };
        self.note_letters(result.err());
        self.step(ShareInput::LettersWritten(end));
    }

    /// Returns the dead letters that cannot currently be written.
    pub(super) fn held_letters(&self) -> Option<HeldLetters> {
        let why = self.letters_held_by.lock().clone()?;
        let records = self.archiving_records();
        (records > 0).then_some(HeldLetters { records, why })
    }

    fn note_letters(&self, why: Option<String>) {
        let mut held_by = self.letters_held_by.lock();
        if let Some(why) = why.as_ref().filter(|why| held_by.as_ref() != Some(*why)) {
            warn!(share_partition = %self.key(), why, "dead letters cannot be written");
        }
        *held_by = why;
    }

    fn route(
        &self,
        image: &MetadataImage,
    ) -> Result<Option<DeadLetterRoute>, DeadLetterRouteError> {
        let (resolver, key) = (self.context().resolver(image), self.key());
        let route = letter_route(&resolver, &key.group)?;
        if let Some(source) = image.topic_by_id(key.topic_id).filter(|_| route.is_some()) {
            check_dead_letters(&resolver, &key.group, source.name())
                .map_err(DeadLetterRouteError::Denied)?;
        }
        Ok(route)
    }

    /// Returns the dead-letter route, or `None` if the group no longer uses dead letters. Waits for
    /// a while if the topic is unusable, and creates it if allowed.
    async fn usable_route(&self) -> Result<Option<DeadLetterRoute>, String> {
        let deadline = Instant::now() + TIMEOUT;
        let metadata = &self.context().metadata;
        loop {
            let found = self.route(&metadata.image());
            match &found {
                Ok(Some(route)) if route.partitions.is_none() => {
                    let (context, image) = (self.context(), metadata.image_owned());
                    context.letters.create_topic(route, context.resolver(&image)).await?;
                }
                Ok(route) => return Ok(route.clone()),
                Err(fault) => self.note_letters(Some(fault.to_string())),
            }
            // This broker may learn of the topic later than the controller.
            let is_other = |image: &MetadataImage| self.route(image) != found || !self.is_current();
            if timeout_at(deadline, metadata.until(is_other)).await.is_err() || !self.is_current() {
                let missing = || "the dead-letter topic is missing".to_owned();
                return Err(found.err().map_or_else(missing, |fault| fault.to_string()));
            }
        }
    }

    /// Writes the dead-letter records in order. `end` is the offset below which all are written.
    async fn write_all(
        &self,
        route: &DeadLetterRoute,
        letters: &[DeadLetters],
        end: &mut Offset,
    ) -> Result<(), String> {
        let from = self.key();
        let image = self.context().metadata.image_owned();
        let topic = image.topic_by_id(from.topic_id).map(|topic| topic.name().to_string());
        let topic = topic.unwrap_or_else(|| from.topic_id.to_string());
        let address = DeadLetterAddress { from, topic: &topic, route };
        let kept_name: fn(&str) -> Option<String> = |name| Some(kept_header_name(name));
        let mut is_retry = self.letters_held_by.lock().is_some();
        for letters in letters {
            let mut at = letters.span.start;
            while at < letters.span.end {
                let limit = ReadLimit::new(letters.span.end, READ_BYTES);
                let slice = match self.read(at, limit).await {
                    Ok(slice) => slice,
                    // The records were deleted meanwhile.
                    Err(ReadError::OutOfRange { .. }) if at < self.log_start() => {
                        at = self.log_start();
                        continue;
                    }
                    Err(error) => return Err(format!("the log cannot be read: {error}")),
                };
                let left = at..letters.span.end;
                let request = CopyRequest {
                    view: &slice.records,
                    spans: std::slice::from_ref(&left),
                    has_contents: route.has_copies,
                    header_name: route.has_headers.then_some(kept_name),
                    is_retry: std::mem::take(&mut is_retry),
                };
                let step = self.context().copies.read(request).await;
                let (records, read_to) = (&step.records, step.end.unwrap_or(left.end));
                slice
                    .ensure_intact()
                    .map_err(|error| format!("the log cannot be read: {error}"))?;
                let (written, result) =
                    self.context().letters.write(&address, letters, records).await;
                *end = records.get(written.count).map_or(read_to, |record| record.offset);
                // Compaction has removed the records that were passed without a letter.
                let lost = end.0 - at.0 - (written.count - written.without_copy) as i64;
                let reason = DropReason::DeadLetterFailed;
                let dropped = DroppedRecords { reason, span: at..*end, records: lost };
                self.context().drops.note(from, dropped);
                result.map_err(|error| format!("topic {}: {error}", route.topic))?;
                at = read_to;
            }
            *end = letters.span.end;
        }
        Ok(())
    }
}
