//! The encoding of batches in the metadata log.
//!
//! Batches have magic 2 and no compression; records have no key and a framed value. Every epoch
//! begins with a control batch.

use bytes::Bytes;
use milena_protocol::control_record::{
    KRaftVersionRecord, LeaderChangeMessage, LeaderChangeVoter, VotersEndpoint,
    VotersKRaftVersionFeature, VotersRecord, VotersVoter,
};
use milena_protocol::ids::{Offset, Timestamp};
use milena_protocol::message::{EncodeError, Message};
use milena_protocol::metadata_record::{MetadataRecord, MetadataRecordError};
use milena_protocol::record::batch::Batch;
use milena_protocol::record::builder::{BatchBuilder, BatchOptions};
use milena_protocol::record::control::{ControlType, control_batch};
use milena_protocol::record::record::Records;
use milena_protocol::record::run::Batches;

use crate::quorum::{
    self, BatchContent, LeaderBatch, MembershipRecord, QuorumEndpoint, ReplicaKey, Voter, VoterSet,
};

#[derive(Debug, thiserror::Error)]
pub enum BadBatch {
    #[error("a metadata batch is damaged: {0}")]
    Damaged(String),
    #[error("a metadata record cannot be read: {0}")]
    Record(MetadataRecordError),
}

/// The version without directory ids. Kafka 4.3.1 reads every such record as this version, whatever
/// the level of `kraft.version` is, and does not start on a log with another one.
const LEADER_CHANGE_VERSION: i16 = 0;

/// 3.3-IV3 added controlled shutdown to registrations.
const IN_CONTROLLED_SHUTDOWN: i16 = 7;
/// 3.4-IV0 added the migration flag to registrations.
const MIGRATION: i16 = 8;
/// 3.7-IV0 added the registration of controllers (KIP-919).
pub const CONTROLLER_REGISTRATION: i16 = 15;
/// 3.7-IV2 added directory ids (KIP-858).
pub const DIRECTORIES: i16 = 17;
/// 4.0-IV1 added eligible leader replicas (KIP-966).
const ELIGIBLE_LEADERS: i16 = 23;
/// 4.3-IV0 added cordoned directories (KIP-1066).
pub const CORDONED: i16 = 30;

/// The version of a record type at a level of `metadata.version`.
pub fn record_version(record: &MetadataRecord, level: i16) -> i16 {
    let steps: &[i16] = match record {
        MetadataRecord::RegisterBroker(_) => {
            &[IN_CONTROLLED_SHUTDOWN, MIGRATION, DIRECTORIES, CORDONED]
        }
        MetadataRecord::BrokerRegistrationChange(_) => {
            &[IN_CONTROLLED_SHUTDOWN, DIRECTORIES, CORDONED]
        }
        MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => {
            &[DIRECTORIES, ELIGIBLE_LEADERS]
        }
        _ => &[],
    };
    steps.iter().filter(|step| level >= **step).count() as i16
}

/// Encodes records for a level of `metadata.version`.
///
/// # Errors
/// If a field does not exist in the version written, or is too long.
pub fn encode_records_at(
    records: &[MetadataRecord],
    level: i16,
) -> Result<Vec<Bytes>, EncodeError> {
    records.iter().map(|record| record.encode(record_version(record, level))).collect()
}

/// Encodes a batch that the quorum wants appended.
///
/// # Errors
/// If a control record cannot be encoded, which is a bug.
pub fn encode_batch(append: &LeaderBatch) -> Result<Bytes, EncodeError> {
    let control = |kind: ControlType, value: &[u8]| {
        control_batch(kind, value, append.base_offset, append.epoch, append.timestamp)
    };
    let built = match &append.content {
        BatchContent::LeaderChange { leader, voters, granting } => {
            let message = LeaderChangeMessage {
                version: LEADER_CHANGE_VERSION,
                leader_id: leader.id,
                voters: voters.iter().map(change_voter).collect(),
                granting_voters: granting.iter().map(change_voter).collect(),
            };
            control(ControlType::LeaderChange, &message.to_bytes(LEADER_CHANGE_VERSION)?)
        }
        BatchContent::Membership(membership) => {
            let options = BatchOptions {
                base_offset: append.base_offset,
                leader_epoch: append.epoch,
                is_control: true,
                ..Default::default()
            };
            let mut builder = BatchBuilder::new(options);
            for (kind, value) in [
                (ControlType::KraftVersion, kraft_version_value(membership.kraft_version)?),
                (ControlType::KraftVoters, voters_value(&membership.voters)?),
            ] {
                builder.append(append.timestamp, Some(&kind.key()), Some(&value), &[]);
            }
            builder.build()
        }
        BatchContent::Voters(voters) => control(ControlType::KraftVoters, &voters_value(voters)?),
        BatchContent::Records(values) => {
            let options = BatchOptions {
                base_offset: append.base_offset,
                leader_epoch: append.epoch,
                ..Default::default()
            };
            let mut builder = BatchBuilder::new(options);
            for value in values {
                builder.append(append.timestamp, None, Some(value), &[]);
            }
            builder.build()
        }
    };
    built.map_err(|_| EncodeError::TooLong)
}

fn change_voter(voter: &ReplicaKey) -> LeaderChangeVoter {
    LeaderChangeVoter { voter_id: voter.id, voter_directory_id: voter.directory_id }
}

/// The value of a KRAFT_VERSION record.
///
/// # Errors
/// Never: a number always fits.
pub fn kraft_version_value(kraft_version: i16) -> Result<Bytes, EncodeError> {
    KRaftVersionRecord { version: 0, kraft_version }.to_bytes(0)
}

/// The value of a KRAFT_VOTERS record.
///
/// # Errors
/// If a name in it is too long.
pub fn voters_value(voters: &VoterSet) -> Result<Bytes, EncodeError> {
    let endpoint = |endpoint: &QuorumEndpoint| VotersEndpoint {
        name: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
    };
    let voter = |voter: &Voter| VotersVoter {
        voter_id: voter.key.id,
        voter_directory_id: voter.key.directory_id,
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        kraft_version_feature: VotersKRaftVersionFeature {
            min_supported_version: voter.kraft_versions.0,
            max_supported_version: voter.kraft_versions.1,
        },
    };
    VotersRecord { version: 0, voters: voters.iter().map(voter).collect() }.to_bytes(0)
}

/// The control records of a batch that change the voters or `kraft.version`, each with its offset.
/// Control records of unknown types are skipped.
pub fn decode_control_records(
    batch: &Batch<'_>,
) -> Result<Vec<(Offset, MembershipRecord)>, BadBatch> {
    if !batch.attributes().is_control() {
        return Ok(Vec::new());
    }
    batch.verify_crc().map_err(|error| BadBatch::Damaged(error.to_string()))?;
    let damaged = |error: &dyn std::fmt::Display| BadBatch::Damaged(error.to_string());
    let mut found = Vec::new();
    for record in Records::new(batch.records_bytes(), batch.record_count()) {
        let record = record.map_err(|error| damaged(&error))?;
        let offset = batch.base_offset().plus(i64::from(record.offset_delta));
        let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
        match record.key.and_then(ControlType::from_key) {
            Some(ControlType::KraftVersion) => {
                let record = KRaftVersionRecord::from_bytes(value, 0).map_err(|e| damaged(&e))?;
                found.push((offset, MembershipRecord::KraftVersion(record.kraft_version)));
            }
            Some(ControlType::KraftVoters) => {
                let record = VotersRecord::from_bytes(value, 0).map_err(|e| damaged(&e))?;
                found.push((offset, MembershipRecord::Voters(voter_set(&record))));
            }
            _ => {}
        }
    }
    Ok(found)
}

fn voter_set(record: &VotersRecord) -> VoterSet {
    let endpoint = |endpoint: &VotersEndpoint| QuorumEndpoint {
        name: endpoint.name.to_string(),
        host: endpoint.host.to_string(),
        port: endpoint.port,
    };
    let voter = |voter: &VotersVoter| Voter {
        key: ReplicaKey { id: voter.voter_id, directory_id: voter.voter_directory_id },
        endpoints: voter.endpoints.iter().map(endpoint).collect(),
        kraft_versions: (
            voter.kraft_version_feature.min_supported_version,
            voter.kraft_version_feature.max_supported_version,
        ),
    };
    record.voters.iter().map(voter).collect()
}

/// Decodes the complete batches in a read or fetched buffer, ignoring a truncated batch at the end.
pub fn decode_replicated_batches(bytes: &Bytes) -> Result<Vec<quorum::ReplicatedBatch>, BadBatch> {
    let mut found = Vec::new();
    let mut begin = 0;
    let mut run = Batches::new(bytes);
    while let Some(one) = run.next() {
        one.verify_crc().map_err(|error| BadBatch::Damaged(error.to_string()))?;
        let end = run.position();
        found.push(quorum::ReplicatedBatch {
            base_offset: one.base_offset(),
            end_offset: one.next_offset(),
            epoch: one.leader_epoch(),
            control: decode_control_records(&one)?,
            bytes: bytes.slice(begin..end),
        });
        begin = end;
    }
    Ok(found)
}

/// The metadata records of a batch; none of a control batch.
pub fn decode_records(batch: &Batch<'_>) -> Result<Vec<MetadataRecord>, BadBatch> {
    batch.verify_crc().map_err(|error| BadBatch::Damaged(error.to_string()))?;
    if batch.attributes().is_control() {
        return Ok(Vec::new());
    }
    Records::new(batch.records_bytes(), batch.record_count())
        .map(|record| {
            let record = record.map_err(|error| BadBatch::Damaged(error.to_string()))?;
            let value = Bytes::copy_from_slice(record.value.unwrap_or_default());
            MetadataRecord::decode(value).map_err(BadBatch::Record)
        })
        .collect()
}

/// Encodes a batch of a snapshot.
///
/// # Errors
/// Never: the batch is not compressed.
pub fn encode_snapshot_batch(
    values: &[Bytes],
    options: BatchOptions,
    timestamp: Timestamp,
) -> Result<Bytes, EncodeError> {
    let mut builder = BatchBuilder::new(options);
    for value in values {
        builder.append(timestamp, None, Some(value), &[]);
    }
    builder.build().map_err(|_| EncodeError::TooLong)
}

/// The type of the first control record; none if the batch has none.
pub fn control_type(batch: &Batch<'_>) -> Option<ControlType> {
    if !batch.attributes().is_control() {
        return None;
    }
    let mut records = Records::new(batch.records_bytes(), batch.record_count());
    ControlType::from_key(records.next()?.ok()?.key?)
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};

    use super::*;

    /// Apache Kafka must be able to start on a log directory in which this node has led the quorum.
    #[test]
    fn a_leader_change_is_written_as_kafka_does() {
        let voter = ReplicaKey { id: NodeId(1), directory_id: Uuid::from_u128(7) };
        let (leader, voters, granting) = (voter, vec![voter], vec![voter]);
        let append = LeaderBatch {
            base_offset: Offset(0),
            epoch: LeaderEpoch(1),
            timestamp: Timestamp(0),
            content: BatchContent::LeaderChange { leader, voters, granting },
        };
        let bytes = encode_batch(&append).unwrap();
        // As written by Kafka 4.3.1 at `kraft.version` 1.
        let value = b"\0\0\0\0\0\x01\x02\0\0\0\x01\0\x02\0\0\0\x01\0\0";
        assert!(bytes.ends_with(&[value.as_slice(), &[0]].concat()), "{bytes:?}");
    }
}
