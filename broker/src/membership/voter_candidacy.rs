//! Adds a controller that is not yet a voter to the metadata quorum.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use milena_client::admin::{QuorumReplica, QuorumStatus};
use milena_cluster::identity::was_displaced;
use milena_cluster::quorum::{
    AddVoterRequest, DYNAMIC_VOTERS, RemoveVoterRequest, ReplicaKey, StepDownPolicy, Voter,
    VoterAction, VoterSnapshot,
};
use milena_cluster::wire::{WireContext, WireMessage};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Offset, Uuid};
use milena_runtime::config::HostPort;
use milena_runtime::system::clock::SteadyClock;
use milena_runtime::system::entropy::new_uuid;
use milena_runtime::system::retries::ADMISSION_PAUSE;
use tokio::time::Instant;

use super::bootstrap_record::BootstrapRecord;
use super::discovery::JoinError;
use super::duplicate_node_id::DuplicateIdWatch;
use crate::controller::QuorumView;
use crate::controller::active_controller::ActiveController;

/// How many fetch timeouts a voter with this node's id must be silent before this node replaces it.
const SILENT_FETCH_TIMEOUTS: u32 = 2;
/// How long a leader that gives up its vote waits for another leader.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

/// A controller that wants to become a voter.
pub struct VoterCandidacy {
    /// This node as a voter.
    pub me: Voter,
    /// The node applies while there are fewer voters than this, and steps down if concurrent joins
    /// exceed it. Without a limit it always joins as a voter (KIP-1186).
    pub limit: Option<usize>,
    pub channel: ActiveController,
    /// The cluster id and listener name used in quorum messages.
    pub link: WireContext,
    /// The directory that records that this node has become a voter.
    pub directory: PathBuf,
    /// How long a voter may go without fetching.
    pub fetch_timeout: Duration,
    /// Whether the node applies for a new vote. Otherwise it only replaces its own entry from
    /// another directory, so that a removed voter stays removed.
    pub wants_vote: bool,
    /// Whether its log named it as a voter at the start.
    pub was_voter: bool,
    /// `controller.quorum.voters`.
    pub configured: Vec<HostPort>,
}

/// Applies to become a voter until the node is one or no longer needs to be. `is_missed` is set
/// while the quorum lacks a vote that it should have.
pub async fn run_candidacy(
    candidacy: VoterCandidacy,
    is_missed: &AtomicBool,
) -> Result<(), JoinError> {
    let outcome = apply(candidacy, is_missed).await;
    is_missed.store(false, Ordering::Relaxed);
    outcome
}

async fn apply(candidacy: VoterCandidacy, is_missed: &AtomicBool) -> Result<(), JoinError> {
    if !candidacy.is_needed().await? {
        return Ok(());
    }
    let mut progress = CandidacyProgress::new(candidacy.fetch_timeout * SILENT_FETCH_TIMEOUTS);
    loop {
        is_missed.store(candidacy.is_missed(is_missed.load(Ordering::Relaxed)), Ordering::Relaxed);
        let outcome = candidacy.advance(&mut progress).await;
        if progress.duplicate.is_alive() {
            return Err(JoinError::NodeIdTaken { id: candidacy.me.key.id });
        }
        match outcome {
            Ok(true) => {
                info!("this node is a voter of the metadata quorum");
                candidacy.record_vote();
                return Ok(());
            }
            Ok(false) | Err(ErrorCode::DUPLICATE_VOTER | ErrorCode::REQUEST_TIMED_OUT) => {}
            Err(ErrorCode::UNSUPPORTED_VERSION) => {
                info!("this cluster has static voters: this node stays an observer");
                return Ok(());
            }
            Err(code) => debug!(%code, "not a voter yet"),
        }
        // Jitter keeps nodes that started together from retrying in lockstep.
        let random = u32::from(new_uuid().0[0]);
        tokio::time::sleep(ADMISSION_PAUSE + ADMISSION_PAUSE * random / 256).await;
    }
}

struct CandidacyProgress {
    duplicate: DuplicateIdWatch,
    /// The end of the log when it first named this node as a voter.
    named_at: Option<Offset>,
    /// Whether this node may have requested its vote itself, now or before a restart. A voter that
    /// an operator adds stays, regardless of the number of voters.
    has_requested: bool,
    /// Whether it has since requested its own removal.
    has_left: bool,
}

impl CandidacyProgress {
    fn new(silence: Duration) -> Self {
        let duplicate = DuplicateIdWatch::new(silence);
        Self { duplicate, named_at: None, has_requested: true, has_left: false }
    }
}

impl VoterCandidacy {
    /// Whether the node must apply to become a voter. A configured voter votes with any directory,
    /// so this matters only once the voters are in the log.
    async fn is_needed(&self) -> Result<bool, JoinError> {
        let own = |view: &QuorumView| {
            view.members.iter().map(|voter| voter.key).find(|key| key.id == self.me.key.id)
        };
        let is_decided = |view: &QuorumView| {
            view.kraft_version >= DYNAMIC_VOTERS
                || own(view).is_none_or(|key| key.directory_id != Uuid::ZERO)
        };
        let mut watch = self.channel.local().watch();
        let Ok(key) = watch.wait_for(is_decided).await.map(|view| own(&view)) else {
            return Ok(false);
        };
        if self.wants_vote {
            return Ok(true);
        }
        let servers = self.configured.clone();
        if servers.is_empty() || key.is_none_or(|key| key == self.me.key) {
            return Ok(self.is_displaced().await);
        }
        // After a restart between removing the old voter and adding the new one, only this record
        // distinguishes the node from one that an operator removed.
        let record = BootstrapRecord { servers, wants_vote: true, is_listed: true, towards: None };
        record.write(&self.directory).map_err(JoinError::Io)?;
        Ok(true)
    }

    /// Whether this node's vote has gone to another of its directories. Its own log may be too old
    /// to show that, so this waits for a leader.
    async fn is_displaced(&self) -> bool {
        let (local, me) = (self.channel.local(), self.me.key);
        let mut view = local.watch();
        let status = loop {
            if view.wait_for(|view| view.has_leader_contact).await.is_err() || local.is_active() {
                return false;
            }
            match self.status().await {
                Ok(status) => break status,
                Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => return false,
                Err(_) => tokio::time::sleep(ADMISSION_PAUSE).await,
            }
        };
        let (voters, observers) = (keys_of(&status.voters), keys_of(&status.observers));
        let has_read = |view: &QuorumView| view.members.iter().all(|voter| voter.key != me);
        was_displaced(me, self.was_voter, &voters, &observers)
            && view.wait_for(has_read).await.is_ok()
    }

    /// Whether the quorum counts on this node's vote: it is configured as a voter, or replaces its
    /// own entry from a lost disk.
    fn is_missed(&self, was_missed: bool) -> bool {
        let view = self.channel.local().quorum();
        match view.members.iter().find(|voter| voter.key.id == self.me.key.id) {
            // Its new entry may not be committed yet.
            Some(voter) => was_missed || voter.key != self.me.key,
            None => self.limit.is_none_or(|limit| was_missed && view.members.len() < limit),
        }
    }

    /// Takes the next step. Returns true once the quorum has committed that this node votes, and
    /// the node keeps its vote.
    async fn advance(&self, progress: &mut CandidacyProgress) -> Result<bool, ErrorCode> {
        let view = self.channel.local().quorum();
        let votes = if view.members.iter().any(|voter| voter.key == self.me.key) {
            // Until it is committed, the next leader may take the vote back.
            view.high_watermark >= *progress.named_at.get_or_insert(view.log_end_offset)
        } else {
            progress.named_at = None;
            self.request_promotion(&view, progress).await?
        };
        Ok(votes && self.stays(progress).await?)
    }

    /// Requests to become a voter if the limit allows it. Returns true once the quorum has
    /// committed that.
    async fn request_promotion(
        &self,
        view: &QuorumView,
        progress: &mut CandidacyProgress,
    ) -> Result<bool, ErrorCode> {
        let is_known = view.high_watermark > Offset::ZERO && view.leader.0 >= 0;
        let same_node = view.members.iter().find(|voter| voter.key.id == self.me.key.id);
        if !is_known {
            return Ok(false);
        }
        if let Some(old) = same_node {
            // This is the node's own entry from a lost directory, or another node with its id.
            if !self.is_gone(old, &mut progress.duplicate).await? {
                return Ok(false);
            }
            return self.remove(old.key).await.map(|()| false);
        }
        if let Some(limit) = self.limit {
            if !progress.has_requested && view.members.len() >= limit {
                return Ok(false);
            }
            // The metadata on this node may be old, and the node may have its vote already.
            let voters = self.voters().await?.voters;
            let votes = voters.contains(&self.me.key.id);
            progress.has_requested &= votes;
            if votes || voters.len() >= limit {
                return Ok(false);
            }
        }
        (progress.has_requested, progress.has_left) = (true, false);
        let request = AddVoterRequest { voter: self.me.clone(), ack_when_committed: true };
        let response = self.channel.send(&request.to_api_request(&self.link)).await?;
        checked(response.error_code).map(|()| true)
    }

    /// Whether this node remains a voter. Several nodes may have applied at once, and the leader
    /// adds them all without a limit. A node that steps down may apply again.
    async fn stays(&self, progress: &mut CandidacyProgress) -> Result<bool, ErrorCode> {
        let Some(limit) = self.limit else { return Ok(true) };
        let mut policy = StepDownPolicy::new(self.me.key.id, limit);
        let clock = SteadyClock::default();
        loop {
            let snapshot = self.voters().await?;
            if !snapshot.voters.contains(&self.me.key.id) {
                // If this node did not request its removal, an operator removed it deliberately.
                return Ok(!progress.has_left);
            }
            if !progress.has_requested {
                return Ok(true);
            }
            match policy.decide(snapshot, clock.now()) {
                VoterAction::Stay => return Ok(true),
                VoterAction::Wait => tokio::time::sleep(ADMISSION_PAUSE).await,
                VoterAction::HandOver => self.channel.local().resign(HAND_OVER_TIMEOUT).await,
                VoterAction::StepDown => {
                    progress.has_left = true;
                    self.remove(self.me.key).await?;
                    info!(
                        limit,
                        "the quorum had more voters than necessary: this node is now an observer"
                    );
                    return Ok(false);
                }
            }
        }
    }

    async fn remove(&self, voter: ReplicaKey) -> Result<(), ErrorCode> {
        let request = RemoveVoterRequest { voter }.to_api_request(&self.link);
        checked(self.channel.send(&request).await?.error_code)
    }

    /// The voters, as the leader sees them. The leader may be this node.
    async fn voters(&self) -> Result<VoterSnapshot, ErrorCode> {
        let view = self.channel.local().quorum();
        let voters: Vec<NodeId> = if view.is_leading {
            view.members.iter().map(|voter| voter.key.id).collect()
        } else {
            self.status().await?.voters.iter().map(|voter| voter.node_id).collect()
        };
        Ok(VoterSnapshot { voters, is_leading: view.is_leading })
    }

    async fn status(&self) -> Result<QuorumStatus, ErrorCode> {
        let described = self.channel.send(&QuorumStatus::request()).await?;
        QuorumStatus::read(&described).map_err(|rejected| rejected.code)
    }

    /// Whether a voter with this node's id has been silent for long enough to count as lost.
    async fn is_gone(
        &self,
        old: &Voter,
        duplicate: &mut DuplicateIdWatch,
    ) -> Result<bool, ErrorCode> {
        let status = self.status().await?;
        let is_old = |voter: &&QuorumReplica| {
            (voter.node_id, voter.directory_id) == (old.key.id, old.key.directory_id)
        };
        let last_fetch = status.voters.iter().find(is_old).map(|voter| voter.last_fetch);
        // If it does not vote any more, there is nothing to remove.
        let Some(last_fetch) = last_fetch else { return Ok(false) };
        Ok(duplicate.is_gone(status.leader_epoch, last_fetch, Instant::now()))
    }

    /// Records that this node is a voter. Any later removal is deliberate, so it does not apply
    /// again.
    fn record_vote(&self) {
        let written = BootstrapRecord::read(&self.directory).and_then(|found| match found {
            Some(found) if found.wants_vote => {
                BootstrapRecord { wants_vote: false, ..found }.write(&self.directory)
            }
            _ => Ok(()),
        });
        if let Err(error) = written {
            warn!(
                %error,
                "cannot record that this node is a voter: if it is removed from the quorum, it \
                 tries to rejoin after a restart"
            );
        }
    }
}

fn keys_of(replicas: &[QuorumReplica]) -> Vec<ReplicaKey> {
    replicas.iter().map(|it| ReplicaKey { id: it.node_id, directory_id: it.directory_id }).collect()
}

fn checked(code: ErrorCode) -> Result<(), ErrorCode> {
    if code.is_none() { Ok(()) } else { Err(code) }
}
