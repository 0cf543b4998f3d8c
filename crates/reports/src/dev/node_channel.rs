//! The lines of JSON between `milena dev` and one of its nodes, which are the same binary.
//!
//! `milena dev` keeps the rules, and a node queries it for each request of a client. So a rule's
//! count holds for the whole cluster, and its hits survive the loss of a node.

use serde::{Deserialize, Serialize};

#[derive(Debug, Deserialize, Serialize)]
pub enum NodeMessage {
    /// The node serves clients.
    Ready,
    /// The node cannot run, for this reason.
    Failed(String),
    /// The node waits for a [`Verdict`].
    Request(RequestSummary),
    /// The node waits for a boolean: whether the rule with this id still exists.
    HasRule(u64),
}

/// The properties of a request by which rules select it.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct RequestSummary {
    pub api_key: i16,
    pub client_id: String,
    pub partitions: Vec<PartitionSelector>,
    pub group: Option<String>,
    /// Whether it is an incremental fetch, which omits the topics of its session.
    pub is_incremental: bool,
}

/// Some partitions. A missing topic or index stands for all.
#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct PartitionSelector {
    pub topic: Option<String>,
    pub index: Option<i32>,
}

impl PartitionSelector {
    /// Whether a partition can be in both.
    pub fn overlaps(&self, other: &Self) -> bool {
        let topics = self.topic.as_ref().zip(other.topic.as_ref());
        topics.is_none_or(|it| it.0 == it.1)
            && self.index.zip(other.index).is_none_or(|it| it.0 == it.1)
    }
}

/// What a node does with a request. The default is to serve it.
#[derive(Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Verdict {
    pub fault: Option<Fault>,
    /// Whether a fetch must do without a session, because a rule needs to know its partitions.
    pub denies_session: bool,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub enum Fault {
    /// Fails the selected partitions, or else the whole request.
    Error {
        code: i16,
        partitions: PartitionSelector,
    },
    /// Holds the request for this time, or until the rule is removed.
    Delay {
        ms: u64,
        rule_id: u64,
    },
    Disconnect,
    DropResponse,
}

/// Encodes a message, with its line break.
pub fn encode_line(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("messages contain only text and numbers") + "\n"
}
