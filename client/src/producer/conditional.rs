//! Conditional appends: records that are stored at an expected offset or not at all.

use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::expected_offset::{
    CONDITIONAL_APPEND_CONFIG, EXPECTED_OFFSET_HEADER, OffsetConflict,
};

use super::delivery::Delivered;
use super::lane;
use super::options::Acks;
use super::record::NewRecord;
use super::send::Producer;
use crate::error::ClientError;

/// An error from [`Producer::append_at`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendAtError {
    /// The partition does not end at the expected offset. Nothing was stored.
    #[error(transparent)]
    Conflict(OffsetConflict),
    /// The records were stored at another offset, because the topic has turned conditional
    /// appends off or the broker does not support them.
    #[error(
        "the expected offset was ignored, and the records were stored at offset {stored_at}; set \
         {CONDITIONAL_APPEND_CONFIG}=optional on the topic"
    )]
    NotEnforced {
        /// The offset of the first record.
        stored_at: Offset,
    },
    /// Any other error. After a timeout or a lost connection, the records may have been stored.
    #[error(transparent)]
    Client(ClientError),
}

impl From<ClientError> for AppendAtError {
    fn from(error: ClientError) -> Self {
        if let ClientError::Refused { refused, .. } = &error
            && let Some(message) = &refused.message
            && let Some(conflict) = OffsetConflict::from_response(refused.code, message)
        {
            return Self::Conflict(conflict);
        }
        Self::Client(error)
    }
}

impl Producer {
    /// Appends records to a partition as one atomic batch, only if the first gets offset
    /// `expected`. Returns its delivery once the batch is acknowledged.
    ///
    /// Await each call before the next one for the same partition. Otherwise the second batch can
    /// succeed after another writer has taken the offsets of the first.
    ///
    /// ```no_run
    /// # use milena_client::producer::{AppendAtError, NewRecord, Producer};
    /// # use milena_client::{Offset, PartitionIndex};
    /// # async fn example(producer: Producer) -> Result<(), AppendAtError> {
    /// let events = vec![NewRecord::new("ledger").value("withdraw 30")];
    /// match producer.append_at(PartitionIndex(0), Offset(7), events).await {
    ///     Ok(delivered) => println!("stored at {}", delivered.offset),
    ///     Err(AppendAtError::Conflict(_)) => println!("read the new events and decide again"),
    ///     Err(error) => return Err(error),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`AppendAtError`]. It is a misuse if `records` is empty, if they name several topics or
    /// another partition, or if the producer does not use `acks=all`.
    pub async fn append_at(
        &self,
        partition: PartitionIndex,
        expected: Offset,
        mut records: Vec<NewRecord>,
    ) -> Result<Delivered, AppendAtError> {
        let options = &self.shared.options;
        let misused = |what| AppendAtError::Client(ClientError::Misused { what });
        if options.acks != Acks::All {
            return Err(misused("a conditional append needs acks=all"));
        }
        let first = records.first().ok_or_else(|| misused("there are no records to append"))?;
        let name = Arc::clone(&first.topic);
        for (index, record) in (0..).zip(&mut records) {
            if record.topic != name || record.partition.is_some_and(|named| named != partition) {
                return Err(misused("the records of a conditional append must share a partition"));
            }
            let offset = expected.0.saturating_add(index).to_string();
            record.headers.retain(|(name, _)| name != EXPECTED_OFFSET_HEADER);
            record.headers.push((EXPECTED_OFFSET_HEADER.to_owned(), Some(offset.into())));
        }
        let delivered = self.write_batch(&name, partition, &records).await?;
        if delivered.offset == expected || delivered.offset == Offset::NONE {
            Ok(Delivered { offset: expected, ..delivered })
        } else {
            Err(AppendAtError::NotEnforced { stored_at: delivered.offset })
        }
    }

    /// Writes records as one batch, of which the broker stores all or none. Returns the delivery of
    /// the first.
    pub(crate) async fn write_batch(
        &self,
        topic: &str,
        partition: PartitionIndex,
        records: &[NewRecord],
    ) -> Result<Delivered, ClientError> {
        let (shared, options) = (&self.shared, &self.shared.options);
        let cost = records.iter().map(NewRecord::cost).sum();
        self.check_size("a batch", cost)?;
        let topic = shared.client.topic(topic, options.create_topics).await?;
        let memory = self.reserve(&topic, partition, cost).await?;
        let delivery =
            lane::lock(&shared.lanes).append_atomic(&topic, partition, records, memory, options)?;
        shared.wake.notify_one();
        delivery.wait().await
    }
}
