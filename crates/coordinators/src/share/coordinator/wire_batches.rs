//! State batches in requests, responses and records, which all have the same fields. Only the
//! response to a read adds the time of a failure.

use milena_protocol::api::read_share_group_state::ReadShareGroupStateBatch;
use milena_protocol::api::write_share_group_state::WriteShareGroupStateBatch;
use milena_protocol::coordinator_record::share_state::{
    ShareSnapshotStateBatch, ShareUpdateStateBatch,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, Timestamp};

use crate::share::state::{DeliveryState, StateBatch};

macro_rules! wire_batches {
    ($($wire:ident $(with $time:ident)?),*) => {$(
        impl From<&StateBatch> for $wire {
            fn from(batch: &StateBatch) -> Self {
                Self {
                    first_offset: batch.first,
                    last_offset: batch.last,
                    delivery_state: batch.state.number(),
                    delivery_count: batch.delivery_count,
                    $($time: batch.failed_at.unwrap_or(Timestamp::NONE),)?
                }
            }
        }

        /// Fails with INVALID_REQUEST if the range, state or count is invalid.
        impl TryFrom<$wire> for StateBatch {
            type Error = ErrorCode;

            fn try_from(wire: $wire) -> Result<Self, ErrorCode> {
                let state = DeliveryState::from_number(wire.delivery_state);
                let batch = Self {
                    first: wire.first_offset,
                    last: wire.last_offset,
                    state: state.ok_or(ErrorCode::INVALID_REQUEST)?,
                    delivery_count: wire.delivery_count,
                    failed_at: None $(.or(Some(wire.$time).filter(|at| at.0 >= 0)))?,
                };
                let is_valid = Offset::ZERO <= batch.first
                    && batch.first <= batch.last
                    && batch.delivery_count >= 0;
                is_valid.then_some(batch).ok_or(ErrorCode::INVALID_REQUEST)
            }
        }
    )*};
}
wire_batches!(
    ReadShareGroupStateBatch with failed_at,
    WriteShareGroupStateBatch,
    ShareSnapshotStateBatch,
    ShareUpdateStateBatch
);
