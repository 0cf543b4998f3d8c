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
}

/// The properties of a request by which rules select it.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct RequestSummary {
    pub api_key: i16,
    pub client_id: String,
    pub topics: Vec<String>,
    pub group: Option<String>,
    /// Whether it is an incremental fetch, which omits the topics of its session.
    pub is_incremental: bool,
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
    /// Fails the partitions of a topic, or else the whole request.
    Error {
        code: i16,
        topic: Option<String>,
    },
    Delay {
        ms: u64,
    },
    Disconnect,
    DropResponse,
}

/// Encodes a message, with its line break.
pub fn encode_line(message: &impl Serialize) -> String {
    serde_json::to_string(message).expect("messages contain only text and numbers") + "\n"
}
