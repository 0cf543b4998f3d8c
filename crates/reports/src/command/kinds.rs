//! The commands. Their JSON is part of the wire protocol.

use std::ops::Range;

use milena_cluster::controller::FileSettings;
use milena_cluster::controller::balance::BalanceCommand;
use milena_cluster::controller::endpoints::BrokerEndpoints;
use milena_cluster::mirror::commands::{LinkStep, MirrorCommand};
use milena_cluster::previous_password::PasswordRotation;
use milena_cluster::purge::PurgeRequest;
use milena_cluster::sign_out::SignOut;
use milena_cluster::teams::{FillReport, TeamChanges};
use milena_cluster::tier::RestoreRequest;
use milena_protocol::api::execute_command::ExecuteCommandRequest;
use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "a request has only one")]
pub enum Command {
    Balance(BalanceCommand),
    Ca(CaCommand),
    SkipDamaged(SkipDamaged),
    RestoreTopic(RestoreTopic),
    /// Begins a restore that copies records.
    CopyTopic(RestoreRequest),
    /// Gives up the copy that would have this name.
    CancelRestore(String),
    Mirror(MirrorCommand),
    AlterJobs(AlterJobs),
    /// The response has the purge's number in `records`.
    Purge(PurgeRequest),
    Teams(TeamChanges),
    /// The dry run of a command: it is authorized, and a restore is also checked.
    Validate(Box<Self>),
    ValidateAcls(ValidateAcls),
    /// The response has a user's `PasswordKeys` in `result`, with the keys left empty.
    ReadSalts(String),
    /// The response has the expiry of the previous password in `records`.
    RotatePassword(PasswordRotation),
    /// Only brokers send it.
    StoreEndpoints(BrokerEndpoints),
    /// Only nodes send it.
    SignOut(SignOut),
    /// Only nodes send it.
    CheckCertificate(CheckCertificate),
    /// Only brokers send it.
    NoteFills(Vec<FillReport>),
    /// Only brokers send it.
    EndPurge {
        topic: String,
        number: i64,
    },
    /// Only brokers send it.
    LinkStep(LinkStep),
    /// Only brokers send it.
    StoreSettings(FileSettings),
}

impl Command {
    /// Returns `None` for a malformed command, or one of a later release.
    #[inline(never)]
    pub fn from_json(json: &str) -> Option<Self> {
        serde_json::from_str(json).ok()
    }

    /// The broker that executes it; `None` if the active controller does.
    pub fn broker(&self) -> Option<NodeId> {
        match self {
            Self::SkipDamaged(skip) => Some(NodeId(skip.broker)),
            Self::AlterJobs(jobs) => Some(NodeId(jobs.broker)),
            Self::CheckCertificate(check) => Some(NodeId(check.node)),
            Self::Validate(command) => command.broker(),
            Self::Balance(_)
            | Self::ReadSalts(_)
            | Self::RotatePassword(_)
            | Self::SignOut(_)
            | Self::StoreEndpoints(_)
            | Self::Ca(_)
            | Self::RestoreTopic(_)
            | Self::CopyTopic(_)
            | Self::CancelRestore(_)
            | Self::Mirror(_)
            | Self::Purge(_)
            | Self::Teams(_)
            | Self::ValidateAcls(_)
            | Self::NoteFills(_)
            | Self::EndPurge { .. }
            | Self::LinkStep(_)
            | Self::StoreSettings(_) => None,
        }
    }

    pub fn to_request(&self) -> ExecuteCommandRequest {
        ExecuteCommandRequest { command: to_json(self).into() }
    }
}

/// A command for the CA of a secure cluster. Each can be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaCommand {
    /// Makes a join token valid.
    AddJoinToken {
        /// The hash of its secret.
        hash: String,
        /// When it expires, in milliseconds since 1970.
        expires_at_ms: i64,
    },
    /// Begins to replace a CA, unless that has begun.
    Rotate {
        /// The generation of the CA.
        replaced: u32,
    },
    /// Confirms that clients trust the new CA.
    ConfirmClients { generation: u32 },
    /// Revokes a node that is neither a registered broker nor a voter.
    Revoke { node_id: i32 },
}

/// The dry run of CreateAcls or DeleteAcls, for which Kafka's protocol has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidateAcls {
    pub acls: Vec<AclFields>,
    pub is_deletion: bool,
}

/// An ACL, with the codes of Kafka's protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFields {
    pub resource_type: i8,
    pub resource_name: String,
    pub pattern_type: i8,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
}

/// Skips offsets of a broker's replica that no replica has intact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkipDamaged {
    pub broker: i32,
    pub topic: String,
    pub partition: i32,
    pub offsets: Range<i64>,
}

/// Asks a node whether it would accept a certificate from the node that sends this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckCertificate {
    /// The node that is asked.
    pub node: i32,
    /// Whether the certificate is for the controllers' listener, or else for the brokers'.
    pub is_of_controller: bool,
    /// In DER, leaf first. If it is empty, only the sender's permission is checked.
    pub chain: Vec<Vec<u8>>,
}

/// Restores a deleted topic from the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTopic {
    pub name: String,
    /// The topic's id; may be empty if only one deleted topic has the name.
    pub id: String,
}

/// Changes jobs of a share group in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterJobs {
    /// The partition's leader.
    pub broker: i32,
    pub group: String,
    pub topic: String,
    /// The id that the topic must have, if the caller has previewed the change.
    pub topic_id: Option<String>,
    pub partition: i32,
    pub action: JobAction,
    pub validate_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobAction {
    /// Ends the backoff of the job at this offset, or its wait for its delivery time.
    Retry(i64),
    /// Drops the job at this offset.
    Skip(i64),
    /// Drops all unfinished jobs.
    Purge,
    /// Drops the unfinished jobs before this offset. A node that does not know it rejects it.
    PurgeBefore(i64),
}

pub(super) fn to_json(command: &impl Serialize) -> String {
    serde_json::to_string(command).expect("the maps of a command have strings as keys")
}
