//! What a node and the leader of `_schemas` exchange about a change. The JSON is part of the wire
//! protocol.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::batch::IdEvidence;
use super::error::RegistryError;
use super::request::Change;
use super::response::Response;

/// The JSON in a ChangeSchemas request. That of the response is a [`ChangeResult`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ForwardedChange {
    pub request: ChangeRequest,
    pub timeout: Duration,
}

impl ForwardedChange {
    #[inline(never)]
    pub fn from_json(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }

    #[inline(never)]
    pub fn to_json(&self) -> Option<Vec<u8>> {
        serde_json::to_vec(self).ok()
    }

    #[inline(never)]
    pub fn result_from_json(json: &[u8]) -> Option<ChangeResult> {
        serde_json::from_slice(json).ok()
    }

    #[inline(never)]
    pub fn result_to_json(result: &ChangeResult) -> Option<Vec<u8>> {
        serde_json::to_vec(result).ok()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeRequest {
    pub change: Change,
    /// What the requesting node knows of lost ids.
    pub evidence: IdEvidence,
}

/// The response, and the end of its records if it has any.
pub type ChangeResult = Result<(Response, Option<LogEnd>), ChangeError>;

#[derive(Debug, Serialize, Deserialize)]
pub enum ChangeError {
    Rejected(RegistryError),
    /// Nothing was written, for a reason that may pass.
    NotApplied(String),
    /// The records may still be committed.
    Unconfirmed(String),
}

impl From<RegistryError> for ChangeError {
    fn from(error: RegistryError) -> Self {
        Self::Rejected(error)
    }
}

impl From<String> for ChangeError {
    fn from(cause: String) -> Self {
        Self::NotApplied(cause)
    }
}

/// A position in the log of one leader. The default stands for a cluster without the topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    pub topic_id: Option<[u8; 16]>,
    pub leader_epoch: i32,
    pub offset: i64,
}

impl LogEnd {
    pub fn includes(self, other: Self) -> bool {
        self.topic_id == other.topic_id
            && self.leader_epoch >= other.leader_epoch
            && self.offset >= other.offset
    }
}
