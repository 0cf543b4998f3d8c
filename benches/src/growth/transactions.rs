//! Producers whose transactions are open at the same time.

use milena_client::connection::Connection;
use milena_protocol::api::end_txn::EndTxnRequest;
use milena_protocol::api::init_producer_id::InitProducerIdRequest;
use milena_protocol::ids::{ProducerEpoch, ProducerId, Sequence};
use milena_protocol::record::BatchOptions;

use crate::requests::{BenchResult, call, check, produce, retry};

pub struct TransactionalProducer {
    name: String,
    id: ProducerId,
    epoch: ProducerEpoch,
}

impl TransactionalProducer {
    /// Requests a producer id.
    pub async fn new(connection: &Connection, name: String) -> BenchResult<Self> {
        let request = InitProducerIdRequest {
            transactional_id: Some(name.as_str().into()),
            transaction_timeout_ms: 60_000,
            ..Default::default()
        };
        let response = retry(async || {
            let response = call(connection, &request, 5).await?;
            check("get a producer id", response.error_code).map(|()| response)
        })
        .await?;
        Ok(Self { name, id: response.producer_id, epoch: response.producer_epoch })
    }

    /// Writes a record in a new transaction.
    pub async fn begin(&self, connection: &Connection, partition: i32) -> BenchResult {
        let options = BatchOptions {
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: Sequence(0),
            is_transactional: true,
            ..BatchOptions::default()
        };
        produce(connection, partition, Some(&self.name), options).await
    }

    pub async fn commit(&mut self, connection: &Connection) -> BenchResult {
        let request = EndTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed: true,
        };
        let response = call(connection, &request, 5).await?;
        check("commit", response.error_code)?;
        (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        Ok(())
    }
}
