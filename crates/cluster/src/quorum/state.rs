//! The persisted state of a quorum member: epoch, vote and leader, in the format of Kafka's
//! `quorum-state` file.
//!
//! One line of JSON with Kafka's fields of data version 1, plus a checksum that Kafka ignores:
//! CRC-32 over the line without the checksum. The driver replaces the file atomically and syncs it
//! before it sends any message that depends on it.
//!
//! | field | meaning |
//! | --- | --- |
//! | `leaderId` | the leader of the epoch, −1 unknown |
//! | `leaderEpoch` | the highest epoch seen |
//! | `votedId`, `votedDirectoryId` | the candidate voted for in the epoch, −1 none |
//! | `data_version` | 1; version 0, without directory ids, is read too |
//! | `crc32` | the checksum; files written by Kafka have none and are accepted |
//! | `catchingUp` | only while true; not covered by the checksum |

use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use serde::{Deserialize, Serialize};

/// The state that a member must keep across restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// The leader of the epoch; −1 unknown.
    pub leader_id: NodeId,
    /// The highest epoch seen.
    pub leader_epoch: LeaderEpoch,
    /// The candidate that this member voted for in that epoch; −1 none.
    pub voted_id: NodeId,
    pub voted_directory_id: Uuid,
    /// Whether the member started on an empty disk and has not caught up with a leader since.
    pub is_catching_up: bool,
}

impl Default for QuorumState {
    fn default() -> Self {
        Self {
            leader_id: NodeId::NONE,
            leader_epoch: LeaderEpoch(0),
            voted_id: NodeId::NONE,
            voted_directory_id: Uuid::ZERO,
            is_catching_up: false,
        }
    }
}

/// The quorum state file is unreadable. Without its recorded vote a member could vote twice, so it
/// catches up like a voter that has lost records. The only voter of a cluster fails to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the quorum state file is damaged")]
pub struct BadQuorumState;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct QuorumStateJson {
    leader_id: i32,
    leader_epoch: i32,
    voted_id: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    voted_directory_id: Option<String>,
    #[serde(rename = "data_version")]
    data_version: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    crc32: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    catching_up: Option<bool>,
}

impl QuorumStateJson {
    fn line(&self) -> String {
        serde_json::to_string(self).expect("numbers and texts are always JSON")
    }
}

const DATA_VERSION: i64 = 1;

impl QuorumState {
    /// The state on entering a later epoch: no leader and no vote.
    pub(super) fn in_epoch(&self, leader_epoch: LeaderEpoch) -> Self {
        Self { leader_epoch, is_catching_up: self.is_catching_up, ..Self::default() }
    }

    /// The text of the file.
    pub fn to_text(&self) -> String {
        let mut json = QuorumStateJson {
            leader_id: self.leader_id.0,
            leader_epoch: self.leader_epoch.0,
            voted_id: self.voted_id.0,
            voted_directory_id: Some(self.voted_directory_id.to_string()),
            data_version: DATA_VERSION,
            crc32: None,
            catching_up: None,
        };
        json.crc32 = Some(crc32fast::hash(json.line().as_bytes()));
        json.catching_up = self.is_catching_up.then_some(true);
        json.line()
    }

    /// Parses the text of the file.
    pub fn parse(text: &str) -> Result<Self, BadQuorumState> {
        let mut json: QuorumStateJson = serde_json::from_str(text).map_err(|_| BadQuorumState)?;
        let is_known = (0..=DATA_VERSION).contains(&json.data_version);
        let stored = json.crc32.take();
        let is_catching_up = json.catching_up.take().unwrap_or_default();
        if !is_known || stored.is_some_and(|crc| crc != crc32fast::hash(json.line().as_bytes())) {
            return Err(BadQuorumState);
        }
        let voted_directory_id = match json.voted_directory_id.as_deref() {
            None => Uuid::ZERO,
            Some(id) => Uuid::parse(id).ok_or(BadQuorumState)?,
        };
        Ok(Self {
            leader_id: NodeId(json.leader_id),
            leader_epoch: LeaderEpoch(json.leader_epoch),
            voted_id: NodeId(json.voted_id),
            voted_directory_id,
            is_catching_up,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vote must survive a restart.
    #[test]
    fn text_and_back() {
        let state = QuorumState {
            leader_id: NodeId(1),
            leader_epoch: LeaderEpoch(7),
            voted_id: NodeId(1),
            voted_directory_id: Uuid::from_u128(0x1234_5678_9abc_def0_1122_3344_5566_7788),
            is_catching_up: true,
        };
        assert_eq!(QuorumState::parse(&state.to_text()), Ok(state));
        assert_eq!(QuorumState::parse("{}"), Err(BadQuorumState));
    }

    /// Stored files and the previous release compute it that way.
    #[test]
    fn the_checksum_does_not_cover_the_catch_up() {
        let text = QuorumState { is_catching_up: true, ..Default::default() }.to_text();
        assert_eq!(text.replace(r#","catchingUp":true"#, ""), QuorumState::default().to_text());
    }

    /// A member that accepted a corrupt vote could vote twice.
    #[test]
    fn a_damaged_vote_is_rejected() {
        let text = QuorumState { voted_id: NodeId(3), ..Default::default() }.to_text();
        let bent = text.replace(r#""votedId":3"#, r#""votedId":4"#);
        assert!(QuorumState::parse(&text).is_ok());
        assert_eq!(QuorumState::parse(&bent), Err(BadQuorumState));
        assert_eq!(QuorumState::parse(&text[..text.len() - 1]), Err(BadQuorumState));
    }

    #[test]
    fn kafkas_files_are_read() {
        let text = r#"{"leaderId":1,"leaderEpoch":4,"votedId":-1,
            "votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
        let expected = QuorumState {
            leader_id: NodeId(1),
            leader_epoch: LeaderEpoch(4),
            ..Default::default()
        };
        assert_eq!(QuorumState::parse(text), Ok(expected.clone()));
        let old = r#"{"clusterId":"","leaderId":1,"leaderEpoch":4,"votedId":-1,"appliedOffset":0,
            "currentVoters":[{"voterId":1}],"data_version":0}"#;
        assert_eq!(QuorumState::parse(old), Ok(expected));
        let newer = text.replace(r#""data_version":1"#, r#""data_version":2"#);
        assert_eq!(QuorumState::parse(&newer), Err(BadQuorumState));
    }
}
