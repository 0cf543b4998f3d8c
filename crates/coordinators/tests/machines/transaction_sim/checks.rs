//! Invariants: one checker for the coordinator's log, and one for the records that transactions
//! write.

use std::collections::{BTreeMap, BTreeSet};

use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity};
use milena_coordinators::transaction::{
    TransactionMarkers, TransactionMetadata, TransactionState, record,
};
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, ProducerId};

use crate::replay::record_at;
use crate::transaction_sim::partition::{TransactionUid, TransactionalPartition};

pub type Violation = String;

pub fn ensure(holds: bool, text: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(text()) }
}

/// Checks that the committed log of the coordinator does not contradict itself.
#[derive(Clone, Debug, Default)]
pub struct LogCheck {
    ids: BTreeMap<Text, TransactionMetadata>,
    /// The transactional id of each producer id, which never changes.
    owners: BTreeMap<ProducerId, Text>,
    /// The last decision of each producer, and all earlier ones.
    decisions: BTreeMap<ProducerIdentity, (bool, BTreeSet<bool>)>,
    pub ended: u64,
}

impl LogCheck {
    pub fn committed(
        &mut self,
        record: &CoordinatorRecord,
        partitions: &BTreeMap<i32, TransactionalPartition>,
    ) -> Result<(), Violation> {
        let replayed = record_at(Offset(0), record);
        let (id, content) = record::read(&replayed).ok_or("an unreadable record")?;
        let before = self.ids.remove(&id);
        let Some(now) = content else { return Ok(()) };
        self.check_change(&id, before.as_ref(), &now)?;
        if let Some(is_commit) = now.state.decision() {
            let (last, all) = self.decisions.entry(now.producer).or_default();
            *last = is_commit;
            all.insert(is_commit);
        }
        if let (Some(before), Some(_)) = (before, now.state.outcome()) {
            self.ended += 1;
            check_marked(&id, &before, partitions)?;
        }
        self.ids.insert(id, now);
        Ok(())
    }

    fn check_change(
        &mut self,
        id: &Text,
        before: Option<&TransactionMetadata>,
        now: &TransactionMetadata,
    ) -> Result<(), Violation> {
        let text = || format!("{id}: {before:?} became {now:?}");
        let owner = self.owners.entry(now.producer.id).or_insert_with(|| id.clone());
        ensure(owner == id, || format!("the producer id of {owner} is given to {id}"))?;
        let Some(before) = before else {
            return ensure(now.state == TransactionState::Empty, text);
        };
        ensure(now.state.may_follow(before.state), text)?;
        let is_same = before.producer.id == now.producer.id;
        ensure(!is_same || before.producer.epoch <= now.producer.epoch, text)?;
        let decides = now.state.decision().is_some();
        ensure(!decides || before.partitions == now.partitions, text)
    }

    /// Checks a written marker. It must belong to a decision, and to the last one if it ends a
    /// transaction.
    pub fn marked(&self, markers: &TransactionMarkers, ends: bool) -> Result<(), Violation> {
        let decided = self.decisions.get(&markers.producer);
        let is_decided = decided.is_some_and(|(last, all)| {
            if ends { *last == markers.is_commit } else { all.contains(&markers.is_commit) }
        });
        ensure(is_decided, || format!("{decided:?} was decided, but the marker is {markers:?}"))
    }
}

/// Checks that a completed transaction's producer has nothing open in any of its partitions.
fn check_marked(
    id: &Text,
    transaction: &TransactionMetadata,
    partitions: &BTreeMap<i32, TransactionalPartition>,
) -> Result<(), Violation> {
    for partition in &transaction.partitions {
        let known = partitions
            .get(&partition.partition.0)
            .and_then(|partition| partition.producers.get(&transaction.producer.id));
        ensure(known.is_none_or(|known| known.open.is_empty()), || {
            format!("{id} is complete, but {known:?} is open in {partition:?}")
        })?;
    }
    Ok(())
}

/// One transaction, which takes effect completely or not at all.
#[derive(Clone, Copy, Debug, Default)]
struct TransactionFate {
    /// The outcome reported to its producer.
    reported: Option<bool>,
    /// The decision in its markers.
    marked: Option<bool>,
}

#[derive(Clone, Debug, Default)]
pub struct FateCheck {
    fates: BTreeMap<TransactionUid, TransactionFate>,
    /// The producer that got each epoch.
    holders: BTreeMap<ProducerIdentity, usize>,
}

impl FateCheck {
    pub fn written(
        &mut self,
        uid: TransactionUid,
        partition: &TransactionalPartition,
    ) -> Result<(), Violation> {
        let fate = self.fates.entry(uid).or_default();
        // If the transaction was aborted by the coordinator, this partition's marker may still be
        // in flight.
        let is_over = fate.reported.is_some() || fate.marked == Some(true);
        ensure(!is_over, || format!("{uid} writes after the decision: {fate:?}"))?;
        let mut sharing = partition.producers.values().filter(|known| known.open.contains(&uid));
        let joined = sharing.find(|known| known.open.len() > 1);
        ensure(joined.is_none(), || format!("two transactions overlap: {joined:?}"))
    }

    /// Notes that a marker ended the transaction in a partition.
    pub fn marked(&mut self, uid: TransactionUid, is_commit: bool) -> Result<(), Violation> {
        let fate = self.fates.entry(uid).or_default();
        ensure(fate.marked.is_none_or(|before| before == is_commit), || {
            format!("{uid} is committed in one partition and aborted in another")
        })?;
        fate.marked = Some(is_commit);
        fate.check(uid)
    }

    pub fn reported(&mut self, uid: TransactionUid, is_commit: bool) -> Result<(), Violation> {
        let fate = self.fates.entry(uid).or_default();
        fate.reported = Some(is_commit);
        fate.check(uid)
    }

    pub fn given(&mut self, producer: ProducerIdentity, to: usize) -> Result<(), Violation> {
        let holder = *self.holders.entry(producer).or_insert(to);
        ensure(holder == to, || format!("{producer:?} is given to {holder} and to {to}"))
    }
}

impl TransactionFate {
    fn check(self, uid: TransactionUid) -> Result<(), Violation> {
        let agree =
            self.reported.is_none() || self.marked.is_none() || self.reported == self.marked;
        ensure(agree, || format!("{uid} got a wrong answer: {self:?}"))
    }
}
