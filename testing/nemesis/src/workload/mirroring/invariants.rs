//! What must hold for the logs of a lane after each switch and each reversal.
//!
//! | Invariant | Checked by |
//! | --- | --- |
//! | the promoted log starts with a prefix of the source's, byte for byte | [`check_prefix`] |
//! | it has no gap, and no batch of the source after a local one | [`check_prefix`] |
//! | no mirrored transaction is open when the first local record is written | [`check_prefix`] |
//! | a group is ahead neither of its input nor of its output | [`check_group`] |
//! | a promotion leaves no record behind, and repeats none | [`check_promotion`] |
//! | no record that the winner has acknowledged is lost or repeated | [`check_history`] |
//! | every batch that a reversal drops is in a quarantined file | [`check_quarantine`] |

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use milena_protocol::api::fetch::FetchPartitionResponse;
use milena_protocol::ids::{self, LeaderEpoch};
use milena_protocol::record::Batch;
use milena_protocol::record::run::Batches;

use crate::history::check::verdict::HistoryVerdict;
use crate::history::operation::{
    ClientAction, ClientOperation, HistoryInstant, Offset, OperationOutcome, PartitionKey,
    PolledRecord, RecordValue, SentRecord,
};
use crate::history::recorder::HistoryRecorder;
use crate::operator::{Failure, visible_records};

/// The partitions of a lane's topic.
pub(super) const INPUT: usize = 0;
pub(super) const OUTPUT: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ReadRecord {
    pub(super) offset: i64,
    pub(super) epoch: LeaderEpoch,
    pub(super) value: u64,
    /// For an output, the value of its input.
    pub(super) input: Option<u64>,
}

impl ReadRecord {
    pub(super) fn next(&self) -> ids::Offset {
        ids::Offset(self.offset + 1)
    }
}

/// What a consumer has read of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionLog {
    bytes: Vec<u8>,
    /// Without the aborted ones, if it was read with `read_committed`.
    pub(super) records: Vec<ReadRecord>,
    pub(super) end: i64,
    pub(super) high_watermark: i64,
}

impl PartitionLog {
    pub(super) fn starting_at(end: i64) -> Self {
        Self { end, ..Self::default() }
    }

    pub(super) fn batches(&self) -> Batches<'_> {
        Batches::new(&self.bytes)
    }

    /// Adds the response to a fetch at its end.
    pub(super) fn add(&mut self, response: &FetchPartitionResponse) -> Result<(), Failure> {
        let number = |bytes: Option<&[u8]>| Some(u64::from_be_bytes(bytes?.try_into().ok()?));
        for (batch, records) in visible_records(response)? {
            for record in records {
                let record = record?;
                let read = ReadRecord {
                    offset: batch.base_offset().0 + i64::from(record.offset_delta),
                    epoch: batch.leader_epoch(),
                    value: number(record.value).ok_or("a record has a foreign value")?,
                    input: number(record.key),
                };
                self.records.extend((read.offset >= self.end).then_some(read));
            }
            self.bytes.extend_from_slice(batch.bytes());
            self.end = batch.next_offset().0;
        }
        self.high_watermark = response.high_watermark.0;
        Ok(())
    }

    /// The end of the batches from before a promotion in this epoch.
    pub(super) fn switch_offset(&self, epoch: LeaderEpoch) -> i64 {
        let first_own = self.batches().find(|batch| batch.leader_epoch() >= epoch);
        first_own.map_or(self.end, |batch| batch.base_offset().0)
    }

    fn batches_from(&self, offset: i64) -> impl Iterator<Item = Batch<'_>> {
        self.batches().filter(move |batch| batch.base_offset().0 >= offset)
    }
}

/// Compares a log that was promoted in `epoch` with its source's. Returns the number of mirrored
/// transactions that it has had to abort.
pub(super) fn check_prefix(
    source: &PartitionLog,
    promoted: &PartitionLog,
    epoch: LeaderEpoch,
) -> Result<u64, Failure> {
    let (switch, mut originals) = (promoted.switch_offset(epoch), source.batches());
    let (mut next, mut open, mut aborted) = (0, BTreeSet::new(), 0);
    for batch in promoted.batches() {
        let (offset, attributes) = (batch.base_offset().0, batch.attributes());
        if offset != next {
            return Err(format!("the promoted log goes from offset {next} to {offset}").into());
        }
        next = batch.next_offset().0;
        if offset < switch {
            if originals.next().map(|it| it.bytes()) != Some(batch.bytes()) {
                return Err(format!("the batch at offset {offset} is not the source's").into());
            }
            if attributes.is_control() {
                open.remove(&batch.producer_id());
            } else if attributes.is_transactional() {
                open.insert(batch.producer_id());
            }
        } else if batch.leader_epoch() < epoch {
            return Err(format!("a mirrored batch at offset {offset} follows a local one").into());
        } else if attributes.is_control() {
            aborted += u64::from(open.remove(&batch.producer_id()));
        } else if !open.is_empty() {
            break;
        }
    }
    if !open.is_empty() {
        return Err(format!("mirrored transactions are open at offset {next}: {open:?}").into());
    }
    Ok(aborted)
}

/// Checks a group's offset against the committed records below `ends`.
pub(super) fn check_group(
    logs: &[PartitionLog; 2],
    ends: [i64; 2],
    offset: i64,
) -> Result<(), Failure> {
    if offset > ends[INPUT] {
        return Err(format!("the group is at {offset}, and its input ends at {ends:?}").into());
    }
    let outputs = logs[OUTPUT].records.iter().filter(|it| it.offset < ends[OUTPUT]);
    let copied: BTreeSet<u64> = outputs.filter_map(|it| it.input).collect();
    match logs[INPUT].records.iter().find(|it| it.offset < offset && !copied.contains(&it.value)) {
        Some(input) => Err(format!("the group is at {offset} without output for {input:?}").into()),
        None => Ok(()),
    }
}

/// `offsets` are those of the group in the source and in the promoted cluster.
pub(super) fn check_promotion(
    source: &[PartitionLog; 2],
    switch: [i64; 2],
    offsets: [i64; 2],
) -> Result<(), Failure> {
    for (log, switch) in source.iter().zip(switch) {
        // A coordinator may end a transaction without records later.
        if let Some(left) = log.batches_from(switch).find(|it| !it.attributes().is_control()) {
            return Err(format!("a promotion has lost offset {}", left.base_offset()).into());
        }
    }
    if offsets[0] != offsets[1] {
        return Err(format!("a promotion has moved the group: {offsets:?}").into());
    }
    Ok(())
}

/// Restates what the source has acknowledged in terms of the log that has failed over: records
/// from `switch` on must never be read, and each partition decides a transaction on its own.
pub(super) fn after_failover(
    operations: &[ClientOperation],
    switch: [i64; 2],
) -> Vec<ClientOperation> {
    let mut restated = Vec::new();
    for operation in operations {
        let is_transaction = matches!(operation.action, ClientAction::Transaction(_));
        for (step, send) in (0..).zip(operation.sends()) {
            let kept = send.offset.filter(|offset| offset.0 < switch[send.key.0 as usize]);
            let outcome = match operation.outcome {
                _ if kept != send.offset => OperationOutcome::Fail,
                OperationOutcome::Ok if is_transaction => OperationOutcome::Info,
                outcome => outcome,
            };
            restated.push(ClientOperation {
                invoked: HistoryInstant(operation.invoked.0 + step),
                outcome,
                action: ClientAction::Send(SentRecord { offset: kept, ..*send }),
                ..*operation
            });
        }
    }
    restated
}

/// Checks the history of a lane, with `logs` as its final read.
pub(super) fn check_history(
    history: &mut Vec<ClientOperation>,
    recorder: &HistoryRecorder,
    logs: &[PartitionLog; 2],
) -> Result<(), Failure> {
    let read = (0..).zip(logs).flat_map(|(key, log)| {
        let polled = move |it: &ReadRecord| {
            PolledRecord(PartitionKey(key), Offset(it.offset), RecordValue(it.value))
        };
        log.records.iter().map(polled)
    });
    let mut reader = recorder.client_recorder();
    let invoked = reader.invoke();
    reader.complete(invoked, OperationOutcome::Ok, ClientAction::Poll(read.collect()));
    history.extend(recorder.take());
    let verdict = HistoryVerdict::of(history);
    // An earlier read would hide that a record is lost later.
    history.pop();
    if verdict.is_good() { Ok(()) } else { Err(verdict.to_string().into()) }
}

/// Looks for the batches from `switch` on in the directories of a partition's replicas. Returns
/// their number.
pub(super) fn check_quarantine(
    source: &PartitionLog,
    switch: i64,
    replicas: impl Iterator<Item = PathBuf>,
) -> Result<u64, Failure> {
    let mut missing: BTreeSet<&[u8]> = source.batches_from(switch).map(|it| it.bytes()).collect();
    let (count, mut searched) = (missing.len() as u64, Vec::new());
    for entry in replicas.flat_map(fs::read_dir).flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        // Unconfirmed batches expire.
        if !missing.is_empty() && name.ends_with(".quarantined") && !name.contains("unconfirmed") {
            for batch in Batches::new(&fs::read(entry.path())?) {
                missing.remove(batch.bytes());
            }
            searched.push(entry.path());
        }
    }
    match missing.first().and_then(|bytes| Batches::new(bytes).next()) {
        Some(batch) => {
            let (offset, epoch) = (batch.base_offset(), batch.leader_epoch());
            Err(format!("offset {offset} of epoch {epoch} is in none of {searched:?}").into())
        }
        None => Ok(count),
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::codec;
    use milena_protocol::ids::{ProducerId, Timestamp};
    use milena_protocol::record::{BatchBuilder, BatchOptions};

    use super::*;

    const PROMOTED: LeaderEpoch = LeaderEpoch(9);

    /// A log of batches with these epochs and values. The value 0 opens a transaction.
    fn log(batches: &[(i32, u64)]) -> PartitionLog {
        let mut log = PartitionLog::default();
        for (epoch, value) in batches {
            let mut builder = BatchBuilder::new(BatchOptions {
                base_offset: ids::Offset(log.end),
                leader_epoch: LeaderEpoch(*epoch),
                producer_id: ProducerId(1),
                is_transactional: *value == 0,
                ..BatchOptions::default()
            });
            let bytes = value.to_be_bytes();
            builder.append(Timestamp(1), Some(&bytes), Some(&bytes), &[]);
            let records = Some(codec::Records(builder.build().unwrap()));
            log.add(&FetchPartitionResponse { records, ..Default::default() }).unwrap();
        }
        log
    }

    #[test]
    fn another_batch_a_late_one_and_an_open_transaction_are_no_prefix() {
        let source = log(&[(1, 1), (1, 0)]);
        assert!(check_prefix(&source, &log(&[(1, 1), (9, 2)]), PROMOTED).is_ok());
        for wrong in [[(1, 2), (9, 3)], [(9, 3), (1, 1)], [(1, 1), (1, 0)]] {
            assert!(check_prefix(&source, &log(&wrong), PROMOTED).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_group_is_ahead_if_an_output_is_missing() {
        let logs = [log(&[(1, 1), (1, 2)]), log(&[(1, 1), (9, 2)])];
        assert!(check_group(&logs, [2, 1], 1).is_ok());
        assert!(check_group(&logs, [2, 1], 2).is_err());
        assert!(check_promotion(&logs, [2, 1], [1, 1]).is_err());
        assert!(check_quarantine(&logs[INPUT], 1, std::iter::empty()).is_err());
    }

    #[test]
    fn a_failover_may_lose_only_the_records_after_its_switch_offset() {
        let recorder = HistoryRecorder::default();
        let mut client = recorder.client_recorder();
        for offset in 0..2 {
            let (key, value) = (PartitionKey(0), RecordValue(offset as u64 + 1));
            let send = ClientAction::Send(SentRecord { key, value, offset: Some(Offset(offset)) });
            let invoked = client.invoke();
            client.complete(invoked, OperationOutcome::Ok, send);
        }
        let mut history = after_failover(&recorder.take(), [1, 0]);
        let mut is_good = |batches: &[(i32, u64)]| {
            check_history(&mut history, &recorder, &[log(batches), log(&[])]).is_ok()
        };
        assert!(is_good(&[(1, 1)]));
        assert!(!is_good(&[]) && !is_good(&[(1, 1), (1, 2)]));
    }
}
