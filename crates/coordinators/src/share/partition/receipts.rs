//! Locks of HTTP workers. Each delivery has a holder id of its own, so that the receipt of an
//! earlier delivery or of another principal matches no lock.

use std::ops::Range;

use milena_protocol::codec::Text;
use milena_protocol::ids::Offset;

use super::machine::SharePartition;
use super::ranges::DeliveryPhase;
use super::rules::ShareRules;

const HOLDER_PREFIX: &str = "milena-http-delivery-";

/// The id under which a delivery is locked. It is too long for a Kafka client's member id.
pub fn receipt_holder(delivery_id: i64, principal: &str) -> Text {
    format!("{HOLDER_PREFIX}{delivery_id:016x}-{principal}").into()
}

impl<R: ShareRules> SharePartition<R> {
    /// Whether an HTTP worker holds a record.
    pub fn has_receipts(&self) -> bool {
        self.ranges.within(self.ranges.start()..self.ranges.end()).any(|(_, it)| match &it.phase {
            DeliveryPhase::Acquired(lock) | DeliveryPhase::Finishing { lock, .. } => {
                lock.member.starts_with(HOLDER_PREFIX)
            }
            _ => false,
        })
    }

    /// Whether receipts name offsets that are not in flight. Kafka members get no error for those
    /// before the start.
    pub(super) fn is_stale_receipt(&self, holder: &str, span: &Range<Offset>) -> bool {
        (span.start < self.ranges.start() || span.end > self.ranges.end())
            && holder.starts_with(HOLDER_PREFIX)
    }
}
