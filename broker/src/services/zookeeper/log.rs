//! Commits the server's rounds to the service's partition.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use milena_replication::replicas::partition::{
    AppendReceipt, NotAcknowledged, Partition, ProduceError,
};
use milena_runtime::system::blocking;
use milena_runtime::system::clock::WallClock;
use tokio::time::sleep;

use super::leader::Leader;

/// The pause between attempts to append while too few replicas are in sync.
const ISR_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Why this broker stopped committing.
pub(super) enum CommitError {
    /// Another broker leads, or has led in between.
    Deposed,
    Failed(String),
}

/// Commits rounds, one at a time, during the leadership that began in the epoch `since`.
pub(super) async fn commit_rounds(
    leader: &Leader,
    partition: &Arc<Partition>,
    since: LeaderEpoch,
) -> Result<Infallible, CommitError> {
    let mut snapshot_start = Offset::ZERO;
    loop {
        let round = leader.next_round().await;
        if round.starts_snapshot {
            snapshot_start = partition.reader().offsets().log_end_offset;
        }
        commit(partition, since, &round.records).await?;
        leader.commit_round();
        if round.ends_snapshot {
            delete_records_before(partition.clone(), snapshot_start);
        }
    }
}

/// Appends records, and waits until they are committed.
pub(super) async fn commit(
    partition: &Arc<Partition>,
    since: LeaderEpoch,
    records: &[Bytes],
) -> Result<(), CommitError> {
    let mut requirement = None;
    for record in records {
        requirement = Some(append(partition, since, record).await?.acknowledgement);
    }
    let Some(requirement) = requirement else { return Ok(()) };
    match partition.acknowledged(requirement).await {
        Ok(()) => Ok(()),
        // The ISR has shrunk only after the high watermark passed the records.
        Err(_) if partition.counts(&requirement) => Ok(()),
        Err(NotAcknowledged::Rejected(_)) => Err(CommitError::Deposed),
        Err(error) => Err(CommitError::Failed(error.to_string())),
    }
}

async fn append(
    partition: &Partition,
    since: LeaderEpoch,
    record: &[u8],
) -> Result<AppendReceipt, CommitError> {
    let now = WallClock.now();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(now, None, Some(record), &[]);
    let batch = batch.build().map_err(|error| CommitError::Failed(error.to_string()))?;
    loop {
        // A reassignment may raise the epoch without changing the leader. It is read first, so that
        // it belongs to the leadership that is checked next.
        let epoch = partition.leader_epoch();
        if partition.leading_since() != since {
            return Err(CommitError::Deposed);
        }
        match partition.append_as_coordinator(&batch, epoch, now) {
            Ok(receipt) => return Ok(receipt),
            Err(ProduceError::Rejected(ErrorCode::NOT_ENOUGH_REPLICAS)) => {
                sleep(ISR_RETRY_PAUSE).await;
            }
            Err(ProduceError::Rejected(_)) => return Err(CommitError::Deposed),
            Err(ProduceError::Append(error)) => return Err(CommitError::Failed(error.to_string())),
        }
    }
}

fn delete_records_before(partition: Arc<Partition>, offset: Offset) {
    drop(blocking::spawn(move || {
        if let Err(error) = partition.delete_records_before(offset) {
            warn!(
                %partition, ?error,
                "cannot delete the records before a ZooKeeper snapshot; the next snapshot retries"
            );
        }
    }));
}
