//! Counts the protocols that the members support, and the size of their metadata. The counts are
//! updated as members come and go, so that a joining member does not cost a scan of all others.

use std::collections::BTreeMap;

use milena_protocol::codec::Text;

use super::member::ClassicGroupMember;

/// The number of members that support each protocol, and the size of all members' metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ProtocolSupport {
    supporters: BTreeMap<Text, usize>,
    bytes: usize,
    /// The sum of `supporters`.
    protocol_count: usize,
}

impl ProtocolSupport {
    pub(super) fn add(&mut self, member: &ClassicGroupMember) {
        self.bytes += member.metadata_bytes();
        self.protocol_count += member.protocols.len();
        for protocol in &member.protocols {
            *self.supporters.entry(protocol.name.clone()).or_default() += 1;
        }
    }

    pub(super) fn remove(&mut self, member: &ClassicGroupMember) {
        self.bytes -= member.metadata_bytes();
        self.protocol_count -= member.protocols.len();
        for protocol in &member.protocols {
            let count =
                self.supporters.get_mut(&protocol.name).expect("the member was added before");
            *count -= 1;
            if *count == 0 {
                self.supporters.remove(&protocol.name);
            }
        }
    }

    /// Upper bound on the size of the group's record without assignments.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn protocol_count(&self) -> usize {
        self.protocol_count
    }

    pub(super) fn supporters(&self, protocol: &str) -> usize {
        self.supporters.get(protocol).copied().unwrap_or(0)
    }
}
