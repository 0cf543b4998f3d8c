//! The encoded records of a decision, and the limits on their size.

use bytes::Bytes;
use milena_protocol::acl::AclPermission;
use milena_protocol::codec::EncodeError;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::metadata_record::MetadataRecord;

use crate::metadata::batch;

/// Upper bound on the records of one decision, which are one batch in memory and on disk (Kafka's
/// `internal.metadata.max.batch.size.in.bytes`).
const MAX_BYTES: usize = 8 << 20;

/// The records of one decision, which are appended atomically.
#[derive(Clone, Debug)]
pub struct MetadataProposal {
    pub records: Vec<MetadataRecord>,
    pub values: Vec<Bytes>,
}

impl MetadataProposal {
    /// Encodes records for a level of `metadata.version`.
    ///
    /// # Errors
    /// If a field does not exist in the version written, or is too long.
    pub fn encode(records: Vec<MetadataRecord>, level: i16) -> Result<Self, EncodeError> {
        let values = batch::encode_records_at(&records, level)?;
        Ok(Self { records, values })
    }

    pub fn bytes(&self) -> usize {
        self.values.iter().map(Bytes::len).sum()
    }

    /// Checks that the records fit in a metadata log segment, because a failed append terminates
    /// the process.
    ///
    /// # Errors
    /// INVALID_REQUEST if they do not.
    pub fn check_size(&self, segment_bytes: usize) -> Result<(), ErrorCode> {
        if self.bytes() > MAX_BYTES.min(segment_bytes / 2) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        Ok(())
    }

    /// Returns the free disk space that the proposal needs beyond the reserve, in bytes. Returns
    /// `None` if it only deletes topics or changes settings, which can free space on a full disk,
    /// or revokes permissions, which must remain possible to stop a user who fills the disk.
    /// The same holds if it registers, fences or unfences a broker, which must be able to start,
    /// or only changes existing partitions or allocates producer ids, on which writes to other
    /// disks depend.
    pub fn required_free_space(&self) -> Option<usize> {
        let makes_room = |record: &MetadataRecord| match record {
            MetadataRecord::RemoveTopic(_)
            | MetadataRecord::Config(_)
            | MetadataRecord::ClientQuota(_)
            | MetadataRecord::RemoveAccessControlEntry(_)
            | MetadataRecord::RemoveUserScramCredential(_)
            | MetadataRecord::RemoveDelegationToken(_) => true,
            MetadataRecord::AccessControlEntry(entry) => {
                entry.permission_type == AclPermission::Deny.code()
            }
            _ => false,
        };
        let is_of_broker = |record: &MetadataRecord| {
            matches!(
                record,
                MetadataRecord::RegisterBroker(_)
                    | MetadataRecord::BrokerRegistrationChange(_)
                    | MetadataRecord::RegisterController(_)
            )
        };
        let keeps_writable = |record: &MetadataRecord| {
            matches!(record, MetadataRecord::PartitionChange(_) | MetadataRecord::ProducerIds(_))
        };
        let is_essential = |record: &MetadataRecord| makes_room(record) || keeps_writable(record);
        if self.records.iter().all(is_essential) || self.records.iter().any(is_of_broker) {
            return None;
        }
        // Each record and the batch add a few bytes.
        Some(2 * self.bytes() + 4096)
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::Uuid;
    use milena_protocol::metadata_record::{ConfigRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    const LEVEL: i16 = 30;

    fn topic() -> MetadataRecord {
        TopicRecord { name: "topic".into(), topic_id: Uuid::from_u128(1) }.into()
    }

    /// It must be possible to free space on a full disk.
    #[test]
    fn deletions_and_settings_need_no_free_space() {
        let removal = MetadataRecord::from(RemoveTopicRecord { topic_id: Uuid::from_u128(1) });
        let proposal = |records| MetadataProposal::encode(records, LEVEL).unwrap();
        let config = MetadataRecord::from(ConfigRecord {
            resource_type: 2,
            resource_name: "topic".into(),
            name: "retention.ms".into(),
            value: Some("1000".into()),
        });
        assert_eq!(proposal(vec![removal.clone(), config.clone()]).required_free_space(), None);
        assert!(proposal(vec![config, topic()]).required_free_space().is_some());
        assert!(
            proposal(vec![removal, topic()])
                .required_free_space()
                .is_some_and(|bytes| bytes > 4096)
        );
    }

    /// Otherwise no topic could be deleted from a disk that another program has filled.
    #[test]
    fn a_broker_registers_without_free_space() {
        let record = milena_protocol::metadata_record::RegisterBrokerRecord::default();
        let proposal = MetadataProposal::encode(vec![record.into()], LEVEL).unwrap();
        assert_eq!(proposal.required_free_space(), None);
    }

    /// A failed append would terminate the process.
    #[test]
    fn records_that_fit_no_segment_are_rejected() {
        let proposal = MetadataProposal::encode(vec![topic(); 10], LEVEL).unwrap();
        let bytes = proposal.bytes();
        assert_eq!(proposal.check_size(2 * bytes), Ok(()));
        assert_eq!(proposal.check_size(2 * bytes - 1), Err(ErrorCode::INVALID_REQUEST));
        let count = MAX_BYTES / (bytes / 10) + 1;
        let proposal = MetadataProposal::encode(vec![topic(); count], LEVEL).unwrap();
        assert_eq!(proposal.check_size(usize::MAX), Err(ErrorCode::INVALID_REQUEST));
    }
}
