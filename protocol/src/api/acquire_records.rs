//! AcquireRecords (24006), version 0: records of a share group for an HTTP worker, from the
//! partitions of a topic that a broker leads. Only nodes use this API; ApiVersions does not list
//! it.

use bytes::Bytes;

use super::share_fetch::ShareFetchAcquiredRecords;
use super::{ApiKey, Request};
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionIndex, Uuid};
use crate::message;

message! {
    /// A request that either acquires the available records, or waits for some.
    pub struct AcquireRecordsRequest: 0..=0, flexible 0 {
        group_id: Text [0..],
        /// The worker's principal, which the sender has authorized.
        principal: Text [0..],
        topic_id: Uuid [0..],
        /// With 0, the broker responds once there may be records, or after a few seconds.
        max_records: i32 [0..],
    }

    /// The acquired records, or an error if there are none and a partition is unavailable.
    pub struct AcquireRecordsResponse: 0..=0, flexible 0 {
        error_code: ErrorCode [0..],
        /// Why the group cannot be used; null if a retry may succeed.
        error_message: Option<Text> [0.., nullable 0..],
        /// A random number that identifies this delivery in acknowledgements.
        delivery_id: i64 [0..],
        partitions: Vec<AcquireRecordsPartition> [0..],
    }

    /// Batches of a partition, and the acquired offsets among them in ascending order.
    pub struct AcquireRecordsPartition {
        partition_index: PartitionIndex [0..],
        records: Bytes [0..],
        ranges: Vec<ShareFetchAcquiredRecords> [0..],
    }
}

impl Request for AcquireRecordsRequest {
    const KEY: ApiKey = ApiKey::ShareFetch;
    const NUMBER: i16 = 24_006;
    type Response = AcquireRecordsResponse;
}
