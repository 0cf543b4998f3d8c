//! The steps of a migration that run while the coordinator serves. They end with the coordinator,
//! and the next one finds in the log what is left to do.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use milena_base::backoff::Backoff;
use milena_cluster::coordinator::CoordinatorMachine;
use milena_coordinators::key_migration::{CopyProgress, MovedKeys, SourceOutcome, plan_cleanup};
use milena_protocol::ids::{LeaderEpoch, Offset};
use milena_replication::replicas::partition::{Partition, TxnMarker};
use milena_runtime::system::clock::WallClock;
use milena_runtime::system::tasks;

use super::super::shard::CoordinatorShard;
use super::copy::PartitionMigration;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause between reads while consumers wait for the outcome of a transaction.
const MAX_OUTCOME_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause between reads before the cleanup, which no request waits for.
const MAX_CLEANUP_PAUSE: Duration = Duration::from_secs(30);

/// Starts a task for the remaining steps, if there are any.
pub fn spawn_follow_up<M: CoordinatorMachine>(
    migration: PartitionMigration,
    shard: &Arc<CoordinatorShard<M>>,
) {
    let copies = migration.incoming.open_copies();
    if copies.is_empty() && !migration.outgoing.has_values() {
        return;
    }
    let shard = Arc::clone(shard);
    tasks::spawn(async move {
        let steps = async {
            end_copied_transactions(&migration, &shard, copies).await;
            if migration.outgoing.has_values() {
                clean_up(&migration).await;
            }
        };
        tokio::select! {
            () = steps => {}
            () = shard.ended() => {}
        }
    });
}

/// Gives each copied transaction the outcome that its original gets in the source.
async fn end_copied_transactions<M: CoordinatorMachine>(
    migration: &PartitionMigration,
    shard: &Arc<CoordinatorShard<M>>,
    mut copies: Vec<SourceOutcome>,
) {
    let Some(from) = copies.first().map(SourceOutcome::batch_offset) else { return };
    let mut source = migration.reader(migration.paired, from);
    let mut backoff = Backoff::new(FIRST_PAUSE, MAX_OUTCOME_PAUSE);
    loop {
        let read = source
            .read_to_end(&mut |entry| copies.iter_mut().for_each(|copy| copy.apply(entry)))
            .await;
        match read {
            Ok(()) => copies.retain(|copy| !end_copy(&migration.partition, shard, copy)),
            Err(reason) => log_retry(migration, &reason),
        }
        if copies.is_empty() {
            return;
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Appends the marker of a copied transaction if its outcome is known. Returns whether it did.
fn end_copy<M: CoordinatorMachine>(
    partition: &Arc<Partition>,
    shard: &Arc<CoordinatorShard<M>>,
    copy: &SourceOutcome,
) -> bool {
    let Some(is_commit) = copy.is_commit() else { return false };
    let producer = copy.copy();
    let marker =
        TxnMarker { producer, is_commit, coordinator_epoch: LeaderEpoch(0), is_raised: false };
    let append = |partition: &Partition| partition.append_marker(marker, WallClock.now());
    let Ok(receipt) = shard.decide(producer, is_commit, append) else { return false };
    // The high watermark waits for the marker's sync, and no request would start that.
    partition.begin_sync(receipt.acknowledgement.end);
    true
}

/// Deletes the keys that have left this partition, once their target no longer needs them.
fn clean_up(migration: &PartitionMigration) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let mut target = migration.reader(migration.paired, Offset::ZERO);
        let mut own = migration.reader(migration.partition.index(), Offset::ZERO);
        let mut progress = CopyProgress::default();
        let mut outgoing = MovedKeys::new(migration.paired, migration.count);
        let mut backoff = Backoff::new(FIRST_PAUSE, MAX_CLEANUP_PAUSE);
        let mut is_target_synced = false;
        loop {
            let attempt = async {
                if !is_target_synced {
                    let image = migration.image();
                    target.read_to_end(&mut |entry| progress.apply(entry)).await?;
                    if !progress.is_complete() {
                        return Err("the target partition has not finished its copy".to_owned());
                    }
                    if let Err(reason) = migration.sync_paired(&image).await {
                        // A power cut may have taken what was read.
                        target = migration.reader(migration.paired, Offset::ZERO);
                        progress = CopyProgress::default();
                        return Err(reason);
                    }
                    is_target_synced = true;
                }
                own.read_to_end(&mut |entry| outgoing.apply(entry)).await?;
                if outgoing.has_open_transactions() {
                    return Err("a transaction is still open".to_owned());
                }
                migration.append(&plan_cleanup(&outgoing))
            };
            match attempt.await {
                Ok(()) => return,
                Err(reason) => log_retry(migration, &reason),
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    })
}

fn log_retry(migration: &PartitionMigration, reason: &str) {
    let partition = &migration.partition;
    debug!(%partition, reason, "the migration of coordinator state continues later");
}
