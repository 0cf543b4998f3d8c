//! The coordinator of the transactional id. It decides on one record at a time, which a crash keeps
//! or loses as a whole.

use super::design::{TransactionDesign, TransactionMessage};

/// The state of a transaction: `cluster::transaction::State`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TransactionStatus {
    Empty,
    Ongoing,
    Prepare(bool),
    Complete(bool),
}

/// A record of `__transaction_state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct TransactionMetadata {
    pub(super) epoch: u8,
    pub(super) status: TransactionStatus,
    /// The partitions of the transaction, one bit each.
    pub(super) partitions: u8,
    /// Whether the epoch was bumped to fence the producer, which must not learn it.
    pub(super) is_fenced: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct TransactionCoordinator {
    /// The leader epoch of its partition of `__transaction_state`.
    pub(super) epoch: u8,
    pub(super) known: TransactionMetadata,
    /// The uncommitted record, and the response to send once it is committed.
    pub(super) pending: Option<(TransactionMetadata, Option<TransactionMessage>)>,
    /// The partitions that have not acknowledged this coordinator's marker yet.
    remaining: u8,
}

impl TransactionCoordinator {
    pub(super) fn new() -> Self {
        let known = TransactionMetadata {
            epoch: 1,
            status: TransactionStatus::Empty,
            partitions: 0,
            is_fenced: false,
        };
        Self { epoch: 1, known, pending: None, remaining: 0 }
    }

    /// Handles a request, unless it has to wait. Some requests get an immediate response.
    pub(super) fn decide(
        &mut self,
        design: TransactionDesign,
        request: TransactionMessage,
    ) -> Option<TransactionMessage> {
        if self.pending.is_some() {
            return None;
        }
        match request {
            TransactionMessage::Verify { partition, epoch, nonce } => self.add_partition(
                partition,
                epoch,
                TransactionMessage::Added { partition, epoch, nonce },
            ),
            TransactionMessage::End { producer, epoch, is_commit } => {
                self.end_transaction(design, producer, epoch, is_commit)
            }
            TransactionMessage::Init { producer } => self.init_producer_id(design, producer),
            TransactionMessage::Marked { partition, epoch, coordinator_epoch } => {
                if epoch == self.known.epoch && coordinator_epoch == self.epoch {
                    self.remaining &= !(1 << partition);
                    self.complete();
                }
                None
            }
            _ => None,
        }
    }

    /// Models `add_partitions::decide`: accepts only the current epoch, and not while the
    /// transaction is ending.
    fn add_partition(
        &mut self,
        partition: u8,
        epoch: u8,
        response: TransactionMessage,
    ) -> Option<TransactionMessage> {
        let known = self.known;
        if epoch != known.epoch || matches!(known.status, TransactionStatus::Prepare(_)) {
            return None;
        }
        let before = if known.status == TransactionStatus::Ongoing { known.partitions } else { 0 };
        let partitions = before | 1 << partition;
        if partitions == before {
            return Some(response);
        }
        let known = TransactionMetadata {
            status: TransactionStatus::Ongoing,
            partitions,
            is_fenced: false,
            ..known
        };
        self.pending = Some((known, Some(response)));
        None
    }

    /// Models `end_transaction::decide`: each commit or abort bumps the epoch. A retry gets the
    /// same response.
    fn end_transaction(
        &mut self,
        design: TransactionDesign,
        producer: u8,
        epoch: u8,
        is_commit: bool,
    ) -> Option<TransactionMessage> {
        let known = self.known;
        let raised = epoch + u8::from(design != TransactionDesign::NoBumpOnEnd);
        let response = TransactionMessage::Ended { producer, epoch, next_epoch: raised, is_commit };
        let decided = match known.status {
            TransactionStatus::Prepare(decided) | TransactionStatus::Complete(decided) => {
                Some(decided)
            }
            TransactionStatus::Empty | TransactionStatus::Ongoing => None,
        };
        if known.epoch == raised && decided == Some(is_commit) && !known.is_fenced {
            return Some(response);
        }
        // Without partitions there is nothing to commit. An abort is still useful: it keeps late
        // records out.
        let may_end = known.status == TransactionStatus::Ongoing
            || !is_commit && !matches!(known.status, TransactionStatus::Prepare(_));
        if known.epoch != epoch || !may_end {
            return None;
        }
        let is_open = known.status == TransactionStatus::Ongoing;
        let partitions = if is_open { known.partitions } else { 0 };
        let status = TransactionStatus::Prepare(is_commit);
        let ended = TransactionMetadata { epoch: raised, status, partitions, is_fenced: false };
        self.pending = Some((ended, Some(response)));
        None
    }

    /// Models `init_producer_id::decide`: aborts an open transaction, then returns the next epoch.
    fn init_producer_id(
        &mut self,
        design: TransactionDesign,
        producer: u8,
    ) -> Option<TransactionMessage> {
        match self.known.status {
            TransactionStatus::Ongoing => self.fence(),
            TransactionStatus::Prepare(_) => {}
            TransactionStatus::Empty | TransactionStatus::Complete(_) => {
                let epoch = self.known.epoch + u8::from(design != TransactionDesign::NoBumpOnFence);
                let status = TransactionStatus::Empty;
                let known = TransactionMetadata { epoch, status, partitions: 0, is_fenced: false };
                self.pending =
                    Some((known, Some(TransactionMessage::Initialized { producer, epoch })));
            }
        }
        None
    }

    /// Aborts an open transaction and fences its producer with a new epoch.
    pub(super) fn fence(&mut self) {
        let (epoch, status) = (self.known.epoch + 1, TransactionStatus::Prepare(false));
        self.pending =
            Some((TransactionMetadata { epoch, status, is_fenced: true, ..self.known }, None));
    }

    pub(super) fn commit(&mut self, mut send: impl FnMut(TransactionMessage)) {
        let Some((known, response)) = self.pending.take() else { return };
        self.known = known;
        response.into_iter().for_each(&mut send);
        self.write_markers(known, send);
        self.remaining = known.partitions;
        self.complete();
    }

    /// Sends the markers of the decision to all partitions that lack them.
    pub(super) fn write_markers(
        &self,
        known: TransactionMetadata,
        send: impl FnMut(TransactionMessage),
    ) {
        let TransactionStatus::Prepare(is_commit) = known.status else { return };
        let (epoch, coordinator_epoch) = (known.epoch, self.epoch);
        let partitions = (0..2).filter(|at| known.partitions >> at & 1 == 1);
        let marker = |partition| TransactionMessage::Marker {
            partition,
            epoch,
            coordinator_epoch,
            is_commit,
        };
        partitions.map(marker).for_each(send);
    }

    fn complete(&mut self) {
        if let (TransactionStatus::Prepare(is_commit), 0) = (self.known.status, self.remaining) {
            let status = TransactionStatus::Complete(is_commit);
            self.pending =
                Some((TransactionMetadata { status, partitions: 0, ..self.known }, None));
        }
    }

    /// Fails over to another coordinator, which resends the markers if the log holds a decision.
    pub(super) fn reload(
        &mut self,
        design: TransactionDesign,
        send: impl FnMut(TransactionMessage),
    ) {
        let known = self.known;
        *self = Self { epoch: self.epoch + 1, known, pending: None, remaining: known.partitions };
        if design != TransactionDesign::MarkersNotResumed {
            self.write_markers(known, send);
            self.complete();
        }
    }
}
