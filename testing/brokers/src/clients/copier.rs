//! Copiers are members of one consumer group that copy every record of the topic to a second topic.
//! Each batch is copied in one transaction that also commits the group's offsets, so every record
//! is copied exactly once despite broker and copier failures.

use std::collections::BTreeMap;
use std::time::Duration;

use milena_client::admin::{Admin, OffsetSpec};
use milena_client::client::Client;
use milena_client::consumer::{ConsumedRecord, ConsumerOptions, Isolation, Key, Reset, Start};
use milena_client::error::ClientError;
use milena_client::group::{
    CommittedOffset, GroupConsumer, GroupEvent, GroupOptions, GroupProtocol, Offsets, Subscription,
};

use milena_client::producer::{NewRecord, Producer, ProducerOptions};
use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::time::sleep;

use super::bootstrap::connect;
use crate::history::RunHistory;
use crate::layout::{COPIES, PARTITIONS, TOPIC};
use crate::progress::{REST, RunPhase, RunProgress};

/// The copiers' group id.
pub const GROUP: &str = "copiers";

/// The maximum number of records per transaction.
const MAX_BATCH: usize = 20;
/// Each copier aborts one in this many transactions.
const ABORTED_OF: u64 = 5;
/// The pause between two polls, so that a transaction has more than one record.
const PACE: Duration = Duration::from_millis(200);
/// How long one poll waits.
const POLL: Duration = Duration::from_millis(300);
/// How long a copier may miss heartbeats or delay a rebalance before it is removed from the group.
const SESSION: Duration = Duration::from_secs(5);
/// How long a transaction may stay open.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(8);
/// The number of consecutive polls that must find everything copied before a copier stops. A new
/// leader may not know the end of its log yet.
const MAX_IDLE_POLLS: u32 = 5;

pub fn transactional_id(copier: usize) -> String {
    format!("copier-{copier}")
}

/// Copies until every record is copied and the faults have ended. After an error, the copier starts
/// over like a restarted application.
pub async fn copy(
    copier: usize,
    protocol: GroupProtocol,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let client = connect().await;
    let mut copier = Copier::new(copier, history);
    while let Err(error) = copier.run(&client, protocol, &progress).await {
        let number = copier.copier;
        copier.history.note(None, format_args!("copier {number} begins anew: {error}"));
        sleep(REST).await;
    }
    progress.copier_is_done();
    Ok(())
}

pub(crate) struct Copier {
    copier: usize,
    history: RunHistory,
    /// The number of transactions started.
    transactions: u64,
}

impl Copier {
    pub(crate) fn new(copier: usize, history: RunHistory) -> Self {
        Self { copier, history, transactions: 0 }
    }

    async fn run(
        &mut self,
        client: &Client,
        protocol: GroupProtocol,
        progress: &RunProgress,
    ) -> Result<(), ClientError> {
        let producer = Producer::new(
            client.clone(),
            ProducerOptions {
                transactional_id: Some(transactional_id(self.copier)),
                transaction_timeout: TRANSACTION_TIMEOUT,
                delivery_timeout: TRANSACTION_TIMEOUT,
                request_timeout: Duration::from_secs(3),
                ..ProducerOptions::default()
            },
        );
        producer.init_transactions().await?;
        let options = GroupOptions {
            protocol,
            session_timeout: SESSION,
            heartbeat_interval: SESSION / 5,
            max_poll_interval: SESSION * 2,
            auto_commit: None,
            ..GroupOptions::new(GROUP)
        };
        let reading = ConsumerOptions {
            reset: Reset::Beginning,
            isolation: Isolation::ReadCommitted,
            max_poll_records: MAX_BATCH,
            ..ConsumerOptions::default()
        };
        let mut group =
            GroupConsumer::join(client, Subscription::topics([TOPIC]), options, reading);
        let admin = Admin::new(client.clone());
        let mut idle_polls = 0;
        while idle_polls < MAX_IDLE_POLLS {
            sleep(PACE).await;
            let is_calm = progress.phase() == RunPhase::Recovered;
            match group.poll(POLL).await? {
                GroupEvent::Records(records) => {
                    idle_polls = 0;
                    self.copy_batch(&producer, &mut group, &records).await?;
                }
                GroupEvent::Nothing if is_calm && is_all_copied(&group, &admin).await? => {
                    idle_polls += 1;
                }
                _ => idle_polls = 0,
            }
        }
        group.close().await
    }

    /// Copies records in one transaction, or aborts it and seeks back to consume them again.
    pub(crate) async fn copy_batch(
        &mut self,
        producer: &Producer,
        group: &mut GroupConsumer,
        records: &[ConsumedRecord],
    ) -> Result<(), ClientError> {
        // Use the membership under which these records were received. If the member lost them now
        // and rejoined, its new epoch would be accepted for another member's partitions.
        let member = group.metadata();
        self.transactions += 1;
        producer.begin_transaction()?;
        let (mut begins, mut ends) = (BTreeMap::<Key, Offset>::new(), Offsets::new());
        for record in records {
            let value = record.value.clone().unwrap_or_default();
            let copy = NewRecord::new(COPIES).partition(record.partition).value(value);
            // A failed send fails the transaction.
            drop(producer.send(copy).await?);
            let key: Key = (record.topic.clone(), record.partition);
            begins.entry(key.clone()).or_insert(record.offset);
            ends.insert(key, CommittedOffset::at(record.offset.plus(1)));
        }
        let copier = self.copier;
        if self.transactions.is_multiple_of(ABORTED_OF) {
            // Flush first, so that consumers have aborted records to filter out.
            // The abort settles a failure too.
            _ = producer.flush().await;
            producer.abort_transaction().await?;
            self.history.note(None, format_args!("copier {copier} aborts {begins:?}"));
            for ((topic, partition), offset) in begins {
                group.seek(&topic, partition, Start::Offset(offset));
            }
            return Ok(());
        }
        producer.send_offsets(&ends, &member).await?;
        producer.commit_transaction().await?;
        let ends: Vec<_> = ends.iter().map(|((_, index), end)| (index.0, end.offset.0)).collect();
        self.history.note(None, format_args!("copier {copier} has copied up to {ends:?}"));
        Ok(())
    }
}

/// Returns whether the group has committed the end offsets of all partitions.
async fn is_all_copied(group: &GroupConsumer, admin: &Admin) -> Result<bool, ClientError> {
    let keys: Vec<Key> =
        (0..PARTITIONS).map(|index| (TOPIC.into(), PartitionIndex(index))).collect();
    let committed = group.committed(&keys).await?;
    let ends = admin.list_offsets(TOPIC, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
    Ok(keys.iter().zip(ends).all(|(key, end)| {
        committed.get(key).map_or(Offset::ZERO, |committed| committed.offset) >= end.offset
    }))
}
