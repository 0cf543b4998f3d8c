//! A member of a classic group as a state machine: members join, the leader assigns partitions, and
//! every member learns its assignment with SyncGroup.
//!
//! ```text
//! outside ── join ──► joined ── leader: counts, assigns ──► sync ──► in, beats
//!    ▲                                                               │
//!    └──────── a rebalance, a new subscription, a fence ─────────────┘
//! ```
//!
//! An *eager* member gives up all partitions before it joins again. A *cooperative* member, whose
//! only assignor is `cooperative-sticky`, keeps reading during the rebalance, gives up only the
//! partitions that its new assignment lacks, and joins once more so that others get them (KIP-429).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::ApiKey;
use milena_protocol::api::heartbeat::HeartbeatRequest;
use milena_protocol::api::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use milena_protocol::api::leave_group::{LeaveGroupMember, LeaveGroupRequest};
use milena_protocol::api::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use milena_protocol::error_code::ErrorCode;
use tokio::time::Instant;

use super::assignor::{self, GroupAssignment, GroupSubscriptions};
use super::embedded;
use super::options::{ClassicAssignor, GroupOptions, Subscription};
use super::step::{
    CoordinatorRequest, CoordinatorResponse, MemberAction, MemberIdentity, MemberInput,
    MembershipNotice,
};
use crate::consumer::Key;
use crate::error::{ClientError, Refused};

/// The protocol type of consumer groups.
const PROTOCOL_TYPE: &str = "consumer";
/// How often a leader checks whether its topics have more partitions.
const METADATA_AGE: Duration = Duration::from_secs(300);

/// A member of a classic group.
#[derive(Debug)]
pub struct ClassicMember {
    options: GroupOptions,
    rack: Option<String>,
    topics: BTreeSet<Arc<str>>,
    member_id: String,
    /// −1 while it is not a member.
    generation: i32,
    /// The assignor that the generation uses, by name.
    protocol: String,
    phase: ClassicPhase,
    /// The partitions that it reads, including those that it is giving up.
    owned: BTreeSet<Key>,
    releasing: Option<(u64, BTreeSet<Key>)>,
    notices: u64,
    /// It has to join again as soon as the current join is complete.
    is_outdated: bool,
    requested: Option<InFlightRequest>,
    leading: Option<GroupLeadership>,
    due_at: Instant,
    polled_at: Instant,
    backoff: Backoff,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum ClassicPhase {
    Outside,
    /// The leader waits for partition counts to compute the assignment.
    Assigning,
    /// The member has joined and requests its assignment. A leader sends all assignments with that
    /// request.
    Joined(GroupAssignment),
    In,
    /// It left because the application does not poll, and rejoins when it does.
    Away,
    /// The application has closed the consumer.
    Leaving,
    Over,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InFlightRequest {
    Join,
    Sync,
    Beat,
    Leave,
}

/// The state that only the group leader has.
#[derive(Debug)]
struct GroupLeadership {
    assignor: ClassicAssignor,
    members: GroupSubscriptions,
    counts: BTreeMap<Arc<str>, usize>,
    count_at: Instant,
    is_counting: bool,
}

impl ClassicMember {
    /// Creates a member that will join.
    ///
    /// # Errors
    /// When the options or the subscription need the consumer protocol.
    pub fn new(
        options: GroupOptions,
        rack: &str,
        wanted: Subscription,
        now: Instant,
    ) -> Result<Self, ClientError> {
        let why = |why: &str| ClientError::Unwritable { api: ApiKey::JoinGroup, why: why.into() };
        let Subscription::Topics(topics) = wanted else {
            return Err(why("regular expression subscriptions require the consumer protocol"));
        };
        if options.classic_assignors.is_empty() {
            return Err(why("a member of the classic protocol needs an assignor"));
        }
        Ok(Self {
            options,
            rack: (!rack.is_empty()).then(|| rack.to_owned()),
            topics,
            member_id: String::new(),
            generation: -1,
            protocol: String::new(),
            phase: ClassicPhase::Outside,
            owned: BTreeSet::new(),
            releasing: None,
            notices: 0,
            is_outdated: false,
            requested: None,
            leading: None,
            due_at: now,
            polled_at: now,
            backoff: Backoff::default(),
        })
    }

    /// Returns the time of the next step if no input arrives.
    pub fn deadline(&self) -> Option<Instant> {
        if matches!(self.phase, ClassicPhase::Away | ClassicPhase::Leaving | ClassicPhase::Over) {
            return None;
        }
        let absent_at = self.polled_at + self.options.max_poll_interval;
        let due_at = match (&self.requested, &self.phase) {
            (Some(_), _) | (None, ClassicPhase::Assigning) => None,
            _ => Some(self.due_at),
        };
        let leading = self.leading.as_ref().filter(|leading| !leading.is_counting);
        let count_at = leading.map(|leading| leading.count_at);
        [due_at, count_at].into_iter().flatten().chain([absent_at]).min()
    }

    /// Takes one step. Appends the resulting actions to `outputs`.
    pub fn step(&mut self, now: Instant, input: MemberInput, outputs: &mut Vec<MemberAction>) {
        match input {
            MemberInput::Answered(reply) => self.on_response(now, reply, outputs),
            MemberInput::Unanswered => self.on_no_response(now),
            MemberInput::Counted(counts) => self.counted(now, counts, outputs),
            MemberInput::Released(number) => self.handle_released(now, number),
            MemberInput::Polled => {
                self.polled_at = now;
                if self.phase == ClassicPhase::Away {
                    self.phase = ClassicPhase::Outside;
                    self.due_at = now;
                }
            }
            MemberInput::Subscribed(Subscription::Topics(topics)) => {
                self.is_outdated |= self.topics != topics;
                self.topics = topics;
            }
            MemberInput::Subscribed(Subscription::Pattern(_)) => {
                let why = "regular expression subscriptions require the consumer protocol";
                let (api, why) = (ApiKey::JoinGroup, why.to_owned());
                self.fail(ClientError::Unwritable { api, why }, outputs);
            }
            MemberInput::Leave => {
                self.phase = ClassicPhase::Leaving;
                // The coordinator delays a join response until the other members have joined, and
                // those may be waiting for this one to leave.
                if self.requested.take_if(|requested| *requested == InFlightRequest::Join).is_some()
                {
                    outputs.push(MemberAction::HangUp);
                }
            }
            MemberInput::Tick | MemberInput::Named(_) => {}
        }
        self.leave_if_poll_overdue(now, outputs);
        if self.is_outdated && self.phase == ClassicPhase::In {
            self.rejoin(now, outputs);
        }
        self.count_if_due(now, outputs);
        self.send_due_request(now, outputs);
    }

    fn on_response(
        &mut self,
        now: Instant,
        reply: CoordinatorResponse,
        outputs: &mut Vec<MemberAction>,
    ) {
        let requested = self.requested.take();
        let is_out =
            matches!(self.phase, ClassicPhase::Away | ClassicPhase::Leaving | ClassicPhase::Over);
        match (requested, reply) {
            (Some(InFlightRequest::Join), CoordinatorResponse::Join(response)) => {
                // Kept even while leaving: the LeaveGroup request needs the id.
                if !response.member_id.is_empty() {
                    self.member_id = response.member_id.to_string();
                }
                if !is_out {
                    self.joined(now, &response, outputs);
                }
            }
            (Some(InFlightRequest::Sync), CoordinatorResponse::Sync(response)) if !is_out => {
                self.synced(now, &response, outputs);
            }
            (Some(InFlightRequest::Beat), CoordinatorResponse::Heartbeat(response)) if !is_out => {
                self.due_at = now + self.options.heartbeat_interval;
                match response.error_code {
                    ErrorCode::NONE => self.backoff.reset(),
                    // A member that is about to join already knows.
                    ErrorCode::REBALANCE_IN_PROGRESS if self.phase == ClassicPhase::Outside => {}
                    ErrorCode::REBALANCE_IN_PROGRESS => self.rejoin(now, outputs),
                    code => self.rejected(now, code, "heartbeat", outputs),
                }
            }
            (Some(InFlightRequest::Leave), _) => {
                self.reset_membership(outputs);
                if self.phase == ClassicPhase::Leaving {
                    self.phase = ClassicPhase::Over;
                }
            }
            _ => {}
        }
    }

    /// Handles a request that got no response. The coordinator may or may not have processed it.
    fn on_no_response(&mut self, now: Instant) {
        match self.requested.take() {
            // No retry of a leave request: the session will expire.
            Some(InFlightRequest::Leave) => self.member_id.clear(),
            // The group may have moved to another generation.
            Some(InFlightRequest::Sync) => self.phase = ClassicPhase::Outside,
            Some(InFlightRequest::Join | InFlightRequest::Beat) | None => {}
        }
        self.due_at = now + self.backoff.next_delay();
    }

    fn joined(
        &mut self,
        now: Instant,
        response: &JoinGroupResponse,
        outputs: &mut Vec<MemberAction>,
    ) {
        match response.error_code {
            ErrorCode::NONE => {}
            // The coordinator has assigned the member id; the member joins again with it.
            ErrorCode::MEMBER_ID_REQUIRED => return self.due_at = now,
            code => return self.rejected(now, code, "joining", outputs),
        }
        self.backoff.reset();
        self.generation = response.generation_id;
        self.protocol = response.protocol_name.as_deref().unwrap_or_default().to_owned();
        outputs.push(MemberAction::UpdateIdentity(self.standing()));
        self.leading = None;
        self.phase = ClassicPhase::Joined(GroupAssignment::new());
        self.due_at = now;
        if *response.leader != *self.member_id || response.skip_assignment {
            return;
        }
        let mut known = self.options.classic_assignors.iter();
        let known = known.find(|known| known.name() == self.protocol);
        let Some(assignor) = known.copied() else {
            return self.rejected(now, ErrorCode::INCONSISTENT_GROUP_PROTOCOL, "joining", outputs);
        };
        let members = response.members.iter().map(|member| {
            let mut candidate = embedded::read_subscription(&member.metadata);
            candidate.instance_id = member.group_instance_id.as_ref().map(ToString::to_string);
            (member.member_id.to_string(), candidate)
        });
        let (members, counts) = (members.collect(), BTreeMap::new());
        self.phase = ClassicPhase::Assigning;
        let leading =
            GroupLeadership { assignor, members, counts, count_at: now, is_counting: false };
        self.leading = Some(leading);
    }

    /// Handles partition counts: computes the assignment, or checks whether the counts have changed
    /// since the last one.
    fn counted(
        &mut self,
        now: Instant,
        counts: BTreeMap<Arc<str>, usize>,
        outputs: &mut Vec<MemberAction>,
    ) {
        let Some(leading) = &mut self.leading else { return };
        leading.is_counting = false;
        leading.count_at = now + METADATA_AGE;
        let is_new = leading.counts != counts;
        leading.counts = counts;
        match self.phase {
            ClassicPhase::Assigning => {
                let shares = assignor::assign(leading.assignor, &leading.members, &leading.counts);
                self.phase = ClassicPhase::Joined(shares);
                self.due_at = now;
            }
            ClassicPhase::In if is_new => self.rejoin(now, outputs),
            _ => {}
        }
    }

    fn count_if_due(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        let may = matches!(self.phase, ClassicPhase::Assigning | ClassicPhase::In);
        let Some(leading) = self.leading.as_mut().filter(|_| may) else { return };
        if !leading.is_counting && now >= leading.count_at {
            leading.is_counting = true;
            let topics = leading.members.values().flat_map(|member| member.topics.iter().cloned());
            outputs.push(MemberAction::CountPartitions(topics.collect()));
        }
    }

    fn synced(
        &mut self,
        now: Instant,
        response: &SyncGroupResponse,
        outputs: &mut Vec<MemberAction>,
    ) {
        match response.error_code {
            ErrorCode::NONE => {}
            ErrorCode::REBALANCE_IN_PROGRESS => return self.rejoin(now, outputs),
            code => {
                self.phase = ClassicPhase::Outside;
                return self.rejected(now, code, "syncing the assignment", outputs);
            }
        }
        let share = embedded::read_assignment(&response.assignment).unwrap_or_default();
        self.phase = ClassicPhase::In;
        self.due_at = now + self.options.heartbeat_interval;
        let leaving: BTreeSet<Key> = self.owned.difference(&share).cloned().collect();
        let coming: BTreeSet<Key> = share.difference(&self.owned).cloned().collect();
        self.owned.extend(coming.clone());
        if !coming.is_empty() {
            outputs.push(MemberAction::Notify(MembershipNotice::Assigned(coming)));
        }
        if !leaving.is_empty() {
            // Other members get the partitions in the next generation.
            self.is_outdated = true;
            self.revoke(leaving, outputs);
        }
    }

    fn revoke(&mut self, keys: BTreeSet<Key>, outputs: &mut Vec<MemberAction>) {
        self.notices += 1;
        self.releasing = Some((self.notices, keys.clone()));
        outputs.push(MemberAction::Notify(MembershipNotice::Revoking(self.notices, keys)));
    }

    fn handle_released(&mut self, now: Instant, number: u64) {
        if let Some((_, keys)) = self.releasing.take_if(|releasing| releasing.0 == number) {
            self.owned.retain(|key| !keys.contains(key));
            self.due_at = now;
        }
    }

    /// Returns whether the member keeps consuming during a rebalance.
    fn is_cooperative(&self) -> bool {
        self.options.classic_assignors == [ClassicAssignor::CooperativeSticky]
    }

    fn rejoin(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        self.phase = ClassicPhase::Outside;
        if !self.is_cooperative() && !self.owned.is_empty() && self.releasing.is_none() {
            let keys = self.owned.clone();
            self.revoke(keys, outputs);
        }
        if self.releasing.is_none() {
            self.due_at = now;
        }
    }

    fn rejected(
        &mut self,
        now: Instant,
        code: ErrorCode,
        what: &str,
        outputs: &mut Vec<MemberAction>,
    ) {
        self.due_at = now + self.backoff.next_delay();
        match code {
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                outputs.push(MemberAction::FindCoordinator);
            }
            ErrorCode::UNKNOWN_MEMBER_ID => {
                self.reset_membership(outputs);
                self.phase = ClassicPhase::Outside;
            }
            ErrorCode::ILLEGAL_GENERATION => {
                let member_id = std::mem::take(&mut self.member_id);
                self.reset_membership(outputs);
                self.member_id = member_id;
                self.phase = ClassicPhase::Outside;
            }
            ErrorCode::REBALANCE_IN_PROGRESS => {}
            code if code.is_retriable() => {}
            code => {
                let rejected = Refused { code, message: None };
                let error = rejected.of(format!("{what} in group {}", self.options.group));
                self.fail(error, outputs);
            }
        }
    }

    fn fail(&mut self, error: ClientError, outputs: &mut Vec<MemberAction>) {
        self.reset_membership(outputs);
        self.phase = ClassicPhase::Over;
        outputs.push(MemberAction::Notify(MembershipNotice::Failed(error)));
    }

    /// Leaves the generation: the partitions that it reads are lost.
    fn reset_membership(&mut self, outputs: &mut Vec<MemberAction>) {
        self.member_id.clear();
        self.generation = -1;
        self.releasing = None;
        self.leading = None;
        outputs.push(MemberAction::UpdateIdentity(MemberIdentity::default()));
        let lost = std::mem::take(&mut self.owned);
        if !lost.is_empty() {
            outputs.push(MemberAction::Notify(MembershipNotice::Lost(lost)));
        }
    }

    /// Leaves the group if the application has stopped polling, so that other members take over.
    fn leave_if_poll_overdue(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        let is_out =
            matches!(self.phase, ClassicPhase::Away | ClassicPhase::Leaving | ClassicPhase::Over);
        if !is_out && now >= self.polled_at + self.options.max_poll_interval {
            let member_id = std::mem::take(&mut self.member_id);
            self.reset_membership(outputs);
            self.member_id = member_id;
            self.phase = ClassicPhase::Away;
        }
    }

    fn standing(&self) -> MemberIdentity {
        MemberIdentity { member_id: self.member_id.clone(), epoch: self.generation }
    }

    /// Sends the next request that is due, unless one is in flight.
    fn send_due_request(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        if self.phase == ClassicPhase::Over {
            return outputs.push(MemberAction::End);
        }
        if self.requested.is_some() {
            return;
        }
        let is_due = now >= self.due_at;
        let question = match &self.phase {
            ClassicPhase::Outside if is_due && self.releasing.is_none() => {
                self.is_outdated = false;
                self.join()
            }
            ClassicPhase::Outside | ClassicPhase::In if is_due && self.generation >= 0 => {
                self.heartbeat_request()
            }
            ClassicPhase::Joined(shares) if is_due => self.sync(shares),
            // The coordinator keeps a static member's partitions until its session expires.
            ClassicPhase::Away | ClassicPhase::Leaving
                if !self.member_id.is_empty() && self.options.instance_id.is_none() =>
            {
                self.leave()
            }
            ClassicPhase::Leaving => {
                self.phase = ClassicPhase::Over;
                return outputs.push(MemberAction::End);
            }
            _ => return,
        };
        self.requested = Some(match question {
            CoordinatorRequest::Join(_) | CoordinatorRequest::Report(_) => InFlightRequest::Join,
            CoordinatorRequest::Sync(_) => InFlightRequest::Sync,
            CoordinatorRequest::Heartbeat(_) => InFlightRequest::Beat,
            CoordinatorRequest::Leave(_) => InFlightRequest::Leave,
        });
        outputs.push(MemberAction::Ask(question));
    }

    fn join(&self) -> CoordinatorRequest {
        let rack = self.rack.as_deref();
        // The generation of the claimed partitions. Without claims it is left out: a static member
        // that returns would otherwise look as if its subscription had changed.
        let generation = if self.owned.is_empty() { -1 } else { self.generation };
        let metadata = embedded::write_subscription(&self.topics, &self.owned, generation, rack);
        let protocol = |assignor: &ClassicAssignor| JoinGroupRequestProtocol {
            name: assignor.name().into(),
            metadata: metadata.clone(),
        };
        CoordinatorRequest::Join(JoinGroupRequest {
            group_id: self.options.group.as_str().into(),
            session_timeout_ms: milliseconds(self.options.session_timeout),
            rebalance_timeout_ms: milliseconds(self.options.max_poll_interval),
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.options.instance_id.as_deref().map(Into::into),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: self.options.classic_assignors.iter().map(protocol).collect(),
            reason: None,
        })
    }

    fn sync(&self, shares: &GroupAssignment) -> CoordinatorRequest {
        let assignment = |(id, share): (&String, &BTreeSet<Key>)| SyncGroupRequestAssignment {
            member_id: id.as_str().into(),
            assignment: embedded::write_assignment(share),
        };
        CoordinatorRequest::Sync(SyncGroupRequest {
            group_id: self.options.group.as_str().into(),
            generation_id: self.generation,
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.options.instance_id.as_deref().map(Into::into),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(self.protocol.as_str().into()),
            assignments: shares.iter().map(assignment).collect(),
        })
    }

    fn heartbeat_request(&self) -> CoordinatorRequest {
        CoordinatorRequest::Heartbeat(HeartbeatRequest {
            group_id: self.options.group.as_str().into(),
            generation_id: self.generation,
            member_id: self.member_id.as_str().into(),
            group_instance_id: self.options.instance_id.as_deref().map(Into::into),
        })
    }

    fn leave(&self) -> CoordinatorRequest {
        let member_id = self.member_id.as_str();
        CoordinatorRequest::Leave(LeaveGroupRequest {
            group_id: self.options.group.as_str().into(),
            member_id: member_id.into(),
            members: vec![LeaveGroupMember {
                member_id: member_id.into(),
                reason: Some("the consumer is being closed".into()),
                ..Default::default()
            }],
        })
    }
}

fn milliseconds(span: Duration) -> i32 {
    i32::try_from(span.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
