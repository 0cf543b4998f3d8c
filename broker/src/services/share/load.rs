//! Loads the state of a share partition, and chooses a new group's start offset.

use std::iter::once;
use std::sync::Arc;

use milena_cluster::configs::queues::SCHEDULE_GROUP;
use milena_cluster::configs::{ShareOffsetReset, group_keys};
use milena_coordinators::losses::SETBACK;
use milena_coordinators::share::partition::{AppendTimes, SharePartition, SharePartitionStart};
use milena_coordinators::share::state::{
    SharePartitionKey, ShareState, ShareStateChange, is_recordable_start,
};
use milena_protocol::coordinator_record::share_state::ShareLoss;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use milena_protocol::partition::TopicPartition;
use milena_replication::replicas::error_codes::read_code;
use milena_replication::replicas::partition::Partition;
use milena_replication::replicas::partition_waiters::WaiterRegistration;
use milena_runtime::system::blocking::run_in_place_if;

use super::context::ShareContext;
use super::schedule_restore::restore_progress;
use super::state_mark::StateMark;

/// A state with more batches takes milliseconds to load.
const LARGE_BATCHES: usize = 20_000;

/// Reads the state of a share partition that this broker leads in this epoch.
///
/// # Errors
/// Those of [`SharePersister::read`](super::persister::SharePersister::read),
/// NOT_LEADER_OR_FOLLOWER if the leadership ends meanwhile, and errors of the log.
pub(super) async fn load(
    context: &ShareContext,
    key: &SharePartitionKey,
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    append_times: AppendTimes,
) -> Result<(SharePartition, StateMark), ErrorCode> {
    let mut state = read_state(context, key, partition, epoch).await?;
    if state.start.is_none()
        && key.group == SCHEDULE_GROUP
        && Box::pin(restore_progress(context, key, partition, &state)).await?
    {
        state = context.states.read(key, epoch).await?;
    }
    let mut mark = StateMark::of(&state);
    let start = match state.start {
        Some(start) => start,
        None => begin_group(context, key, partition, &state, &mut mark).await?,
    };
    let offsets = partition.reader().offsets();
    let settings = context.partition_settings(key);
    let is_large = state.batches.len() > LARGE_BATCHES;
    let begin = SharePartitionStart {
        state,
        start,
        log: offsets.log_start_offset..offsets.log_end_offset,
        settings,
        now: context.now(),
        append_times,
    };
    Ok((run_in_place_if(is_large, || SharePartition::begin(begin)), mark))
}

/// Reads a state, and takes back its progress over records that the log has lost, as in an unclean
/// election. It would finish the new records at those offsets.
async fn read_state(
    context: &ShareContext,
    key: &SharePartitionKey,
    partition: &Partition,
    epoch: LeaderEpoch,
) -> Result<ShareState, ErrorCode> {
    let states = &context.states;
    // A mirror gets the same records again.
    if partition.is_mirror() {
        return states.read(key, epoch).await;
    }
    let stored = context.restore_losses(key, partition).await?;
    let written_in = stored.leader_epoch.max(LeaderEpoch(0)).min(epoch);
    // Any release that has key order and delivery times stores the epoch of a reset too.
    let is_reached =
        stored.is_start_reached || (written_in < epoch && context.partition_settings(key).scans());
    // A read replaces the stored epoch, which is the evidence. So that of this leader comes last.
    let (mut read_in, mut is_start_reached) = (written_in, stored.is_start_reached);
    let state = loop {
        let state = ShareState { leader_epoch: epoch, ..states.read(key, read_in).await? };
        let log_end = partition.reader().offsets().log_end_offset;
        let end = partition.reader().end_offset_for_epoch(written_in).map_or(log_end, |it| it.1);
        // A reset may have come since the summary.
        let start = state.start.filter(|_| is_reached && state.state_epoch == stored.state_epoch);
        let passed = start.max(state.batches.last().map(|it| it.span().end));
        if let Some(passed) = passed.filter(|passed| *passed > end) {
            if !partition.is_leading() || partition.leader_epoch() != epoch {
                return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
            // Before the reset, which leaves no other trace of the loss.
            let at = context.metadata.clock().corrected_time();
            let losses = vec![ShareLoss { kind: SETBACK, value: end.0, at }];
            let unchanged = state.change_of(Vec::new());
            states
                .write(key, ShareStateChange { leader_epoch: read_in, losses, ..unchanged })
                .await?;
            // Only a reset removes batches. A failure after it repeats records, and skips none.
            let start = state.start.unwrap_or_default().min(end);
            states.initialize(key, state.state_epoch, Some(start)).await?;
            let name = TopicPartition::new(partition.topic().clone(), key.partition);
            context.setbacks.note(&key.group, name, end..passed);
            for change in state.changes_below(end) {
                states.write(key, change).await?;
            }
            is_start_reached = false;
        } else if read_in == epoch {
            break state;
        }
        read_in = epoch;
    };
    // The previous leader may have stored more drops until the read fenced it.
    if stored.leader_epoch < epoch {
        context.restore_losses(key, partition).await?;
    }
    // Records that a seek has passed can be lost too.
    let log_end = partition.reader().offsets().log_end_offset;
    if !is_start_reached
        && state.start.is_some_and(|it| is_recordable_start(it, log_end, &context.metadata.image()))
    {
        let change = ShareStateChange { start: state.start, ..state.change_of(Vec::new()) };
        context.store(key, partition, change).await?;
    }
    Ok(state)
}

/// Chooses a new group's start offset. It is stored immediately, so that a later leader does not
/// choose again and skip the records that have arrived since.
async fn begin_group(
    context: &ShareContext,
    key: &SharePartitionKey,
    partition: &Arc<Partition>,
    state: &ShareState,
    mark: &mut StateMark,
) -> Result<Offset, ErrorCode> {
    let start = first_offset(context, key, partition).await?;
    let change = ShareStateChange {
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start: Some(start),
        delivery_complete_count: Some(0),
        batches: Vec::new(),
        losses: Vec::new(),
        removals: None,
    };
    mark.apply(&change);
    context.store(key, partition, change).await?;
    Ok(start)
}

/// Returns where a group without a start offset would start now.
pub(super) async fn first_offset(
    context: &ShareContext,
    key: &SharePartitionKey,
    partition: &Arc<Partition>,
) -> Result<Offset, ErrorCode> {
    let reset = if key.group == SCHEDULE_GROUP {
        ShareOffsetReset::Earliest
    } else {
        let image = context.metadata.image();
        let resolver = context.resolver(&image);
        resolver.group_override(&key.group, group_keys::SHARE_AUTO_OFFSET_RESET).unwrap_or_default()
    };
    if reset == ShareOffsetReset::Earliest {
        return Ok(partition.reader().offsets().log_start_offset);
    }
    let latest = high_watermark(partition).await?;
    let ShareOffsetReset::NotOlderThan(age) = reset else { return Ok(latest) };
    let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    let oldest = Timestamp(context.wall_clock.now().0.saturating_sub(age_ms));
    match context.tiering.offset_for_timestamp(partition, oldest, latest).await {
        // Without such a record the group starts with the next one.
        Ok(found) => Ok(found.map_or(latest, |found| found.offset)),
        Err(error) => {
            error!(%partition, %error, "cannot search the log for a timestamp");
            Err(read_code(&error))
        }
    }
}

/// The high watermark, once a new leader knows what was acknowledged before it led.
async fn high_watermark(partition: &Partition) -> Result<Offset, ErrorCode> {
    let waiting = WaiterRegistration::on(once(partition.progress()));
    while partition.is_catching_up() {
        waiting.moved().await;
    }
    match partition.is_leading() {
        true => Ok(partition.reader().offsets().high_watermark),
        false => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    }
}
