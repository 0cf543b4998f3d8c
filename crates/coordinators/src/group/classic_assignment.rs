//! Reads the assignments of consumers that use the classic protocol.

use bytes::Bytes;
use milena_cluster::coordinator::record;
use milena_protocol::codec::Reader;
use milena_protocol::consumer_protocol::ConsumerProtocolAssignment;
use milena_protocol::message::Message;

/// Parses a consumer's assignment. Empty bytes are an empty assignment.
pub(crate) fn parse_assignment(bytes: &Bytes) -> Option<ConsumerProtocolAssignment> {
    if bytes.is_empty() {
        return Some(ConsumerProtocolAssignment::default());
    }
    let (version, rest) = record::split(bytes)?;
    let version = version.clamp(0, ConsumerProtocolAssignment::VERSIONS.max);
    ConsumerProtocolAssignment::read(&mut Reader::new(rest), version).ok()
}
