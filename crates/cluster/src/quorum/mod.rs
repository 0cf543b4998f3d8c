//! The metadata quorum: KRaft (KIP-595, 630, 853, 996) as a stepped machine.
//!
//! [`KraftMember`] is the machine: `step(now, input, outputs)` and `deadline()`. Its only
//! randomness comes from a seed. `docs/internals/quorum.md` has a diagram of its roles and
//! describes what is persisted when.

mod addresses;
mod batch;
mod catch_up;
mod copy_search;
mod election;
mod fetch;
mod follower;
mod incomplete;
mod input;
mod leader;
mod log;
mod lost_records;
mod machine;
mod membership;
mod message;
mod recovery;
mod retention;
mod roles;
mod rules;
mod snapshot;
mod state;
mod step;
mod step_down;
#[cfg(test)]
mod tests;
mod timing;
mod voter_search;
mod voters;

pub use batch::{BatchContent, LeaderBatch, MembershipRecord, ReplicatedBatch};
pub use copy_search::{CopySearch, SearchFailure};
pub use input::{QuorumEnvelope, QuorumInput, QuorumOutput};
pub use log::{EpochStart, LogGeneration, LogOutline, RestoredLog};
pub use machine::{KraftMember, QuorumParticipant, RestoredMember};
pub use message::{
    AddVoterRequest, BeginQuorumEpochRequest, CorrelationId, EndQuorumEpochRequest, FetchRequest,
    FetchSnapshotRequest, QuorumDescription, QuorumFetchResult, QuorumMessage, QuorumRequest,
    QuorumResponse, RemoveVoterRequest, ReplicaDescription, ResponseBody, SnapshotChunk,
    SnapshotId, UpdateVoterRequest, VoteRequest,
};
pub use recovery::recovery_epoch;
pub use retention::{SnapshotRetention, StoredSnapshot};
pub use roles::QuorumRole;
pub use rules::{KraftRules, LogEnd, QuorumRules};
pub use state::{BadQuorumState, QuorumState};
pub use step_down::{StepDownPolicy, VoterAction, VoterSnapshot};
pub use timing::QuorumTimeouts;
pub use voter_search::{AddressVisit, VoterSearch};
pub use voters::{
    DYNAMIC_VOTERS, KRAFT_VERSIONS, QuorumEndpoint, QuorumMembership, ReplicaKey, Voter, VoterSet,
};
