//! Producers whose transactions are open at the same time.

use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::api::produce::{ProducePartitionData, ProduceRequest, ProduceTopicData};
use milena_protocol::codec::Records;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp};
use milena_protocol::record::{BatchBuilder, BatchOptions};

use crate::connection::RawConnection;
use crate::{BenchError, retry_until_ready};

pub struct TransactionalProducer {
    name: String,
    id: ProducerId,
    epoch: ProducerEpoch,
}

fn checked(what: &str, code: ErrorCode) -> Result<(), BenchError> {
    if code.is_none() { Ok(()) } else { Err(format!("cannot {what}: {code}").into()) }
}

impl TransactionalProducer {
    /// Requests a producer id.
    pub fn new(connection: &mut RawConnection, name: String) -> Result<Self, BenchError> {
        let request = InitProducerIdRequest {
            transactional_id: Some(name.as_str().into()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let answer = retry_until_ready(|| {
            let answer = connection.request(&request, 5)?;
            checked("get a producer id", answer.error_code).map(|()| answer)
        })?;
        Ok(Self { name, id: answer.producer_id, epoch: answer.producer_epoch })
    }

    /// Writes a record in a new transaction.
    pub fn begin(
        &mut self,
        connection: &mut RawConnection,
        topic: &str,
        partition: i32,
    ) -> Result<(), BenchError> {
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: Sequence(0),
            is_transactional: true,
            ..BatchOptions::default()
        });
        builder.append(Timestamp(0), None, Some(&[b'x'; 100]), &[]);
        let records = Records(builder.build()?);
        let request = ProduceRequest {
            transactional_id: Some(self.name.as_str().into()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![ProduceTopicData {
                name: topic.into(),
                partition_data: vec![ProducePartitionData {
                    index: PartitionIndex(partition),
                    records: Some(records),
                }],
                ..Default::default()
            }],
        };
        let answer = connection.request(&request, 12)?;
        let results = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
        results.into_iter().try_for_each(|result| checked("produce", result.error_code))
    }

    /// Commits the transaction.
    pub fn commit(&mut self, connection: &mut RawConnection) -> Result<(), BenchError> {
        let request = EndTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
        };
        let answer = connection.request(&request, 5)?;
        checked("commit", answer.error_code)?;
        (self.id, self.epoch) = (answer.producer_id, answer.producer_epoch);
        Ok(())
    }
}
