//! The input of one execution.

/// An input: bytes, and the message type to decode them as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FuzzInput {
    /// An index into the target's messages.
    pub message_index: usize,
    pub bytes: Vec<u8>,
}
