//! DescribeNodeStatus (24000), version 0: a broker's report about itself, such as its health or its
//! recent throughput.
//!
//! Apache Kafka does not have this API. Its key is far from those of Kafka and of other vendors,
//! and clients ignore keys that they do not know.

use bytes::Bytes;

use super::{ApiKey, Request};
use crate::codec::Text;
use crate::error_code::ErrorCode;
use crate::message;

message! {
    /// The report to return.
    pub struct DescribeNodeStatusRequest: 0..=0, flexible 0 {
        /// The kind of report.
        kind: i8 [0..],
        /// The topic, group or client that the report is about; empty if it is about the broker.
        name: Text [0..],
    }

    /// The report.
    pub struct DescribeNodeStatusResponse: 0..=0, flexible 0 {
        /// How long the client is throttled, in milliseconds.
        throttle_time_ms: i32 [0..],
        /// UNSUPPORTED_VERSION if the broker does not know this kind of report.
        error_code: ErrorCode [0..],
        /// The report in JSON; empty if the broker has none. Readers ignore unknown fields.
        report: Bytes [0..],
    }
}

impl Request for DescribeNodeStatusRequest {
    // `ApiKey` is exhaustive, so a variant of its own would break the matches of its users.
    const KEY: ApiKey = ApiKey::DescribeCluster;
    const NUMBER: i16 = 24_000;
    type Response = DescribeNodeStatusResponse;
}
