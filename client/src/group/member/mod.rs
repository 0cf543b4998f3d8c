//! A member of a consumer group (KIP-848) as a state machine. It reports its state to the
//! coordinator, which responds with a target assignment that the member reaches step by step.
//!
//! ```text
//! joining ── report 0 ──► member ── fenced: its partitions are lost ──► joining
//!                          │   ▲ every interval, and at once after a change
//!                          └───┘
//! ```
//!
//! One request is in flight at a time. The member first gives up partitions outside of the target,
//! then takes the new ones, and reports both together: the coordinator assigns no partition that
//! another member still owns. A heartbeat omits fields that the coordinator already knows. After a
//! request that got no response, everything is sent again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatAssignment, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, ConsumerGroupHeartbeatTopicPartitions,
};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_protocol::partition::TopicIdPartition;
use tokio::time::Instant;

use super::options::{GroupOptions, Subscription};
use super::step::{
    CoordinatorRequest, CoordinatorResponse, MemberAction, MemberIdentity, MemberInput,
    MembershipNotice,
};
use crate::consumer::Key;
use crate::error::Refused;

/// The epoch of a joining member.
const JOINING: i32 = 0;
/// The epoch of a leaving member.
const LEAVING: i32 = -1;
/// The epoch of a static member that leaves temporarily.
const LEAVING_STATIC: i32 = -2;
/// Lower bound on the heartbeat interval, whatever the coordinator requests.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(10);

/// A member of a consumer group.
#[derive(Debug)]
pub struct ConsumerMember {
    options: GroupOptions,
    rack: Option<String>,
    subscription: Subscription,
    member_id: String,
    epoch: i32,
    state: MemberState,
    /// The partitions that it should own.
    target: BTreeSet<TopicIdPartition>,
    /// The partitions that it owns, including those that it is giving up.
    owned: BTreeSet<TopicIdPartition>,
    names: BTreeMap<Uuid, Arc<str>>,
    is_naming: bool,
    /// The partitions that the application was notified to give up, with the number of that notice.
    releasing: Option<(u64, BTreeSet<TopicIdPartition>)>,
    notices: u64,
    requested: Option<InFlightHeartbeat>,
    /// What the coordinator knows of this member. Empty after a request that got no response.
    known: ReportedState,
    due_at: Instant,
    polled_at: Instant,
    backoff: Backoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberState {
    Joining,
    Member,
    /// It left because the application does not poll, and rejoins when it does.
    Away,
    /// The application has closed the consumer.
    Leaving,
    Over,
}

#[derive(Debug)]
enum InFlightHeartbeat {
    /// A heartbeat, with the owned partitions and the subscription that it reported.
    Report(BTreeSet<TopicIdPartition>, Subscription),
    Leave,
}

#[derive(Debug, Default)]
struct ReportedState {
    is_known: bool,
    owned: BTreeSet<TopicIdPartition>,
    subscription: Option<Subscription>,
}

impl ConsumerMember {
    /// Creates a member that will join. The member id must be unique.
    pub fn new(
        options: GroupOptions,
        rack: &str,
        subscription: Subscription,
        member_id: String,
        now: Instant,
    ) -> Self {
        Self {
            options,
            rack: (!rack.is_empty()).then(|| rack.to_owned()),
            subscription,
            member_id,
            epoch: JOINING,
            state: MemberState::Joining,
            target: BTreeSet::new(),
            owned: BTreeSet::new(),
            names: BTreeMap::new(),
            is_naming: false,
            releasing: None,
            notices: 0,
            requested: None,
            known: ReportedState::default(),
            due_at: now,
            polled_at: now,
            backoff: Backoff::default(),
        }
    }

    /// Returns the time of the next step if no input arrives.
    pub fn deadline(&self) -> Option<Instant> {
        let absent_at = self.polled_at + self.options.max_poll_interval;
        match self.state {
            MemberState::Joining | MemberState::Member if self.requested.is_some() => {
                Some(absent_at)
            }
            MemberState::Joining | MemberState::Member => Some(absent_at.min(self.due_at)),
            MemberState::Away | MemberState::Leaving | MemberState::Over => None,
        }
    }

    /// Takes one step. Appends the resulting actions to `outputs`.
    pub fn step(&mut self, now: Instant, input: MemberInput, outputs: &mut Vec<MemberAction>) {
        match input {
            MemberInput::Answered(CoordinatorResponse::Report(response)) => {
                self.on_response(now, &response, outputs)
            }
            MemberInput::Unanswered => self.on_no_response(now),
            MemberInput::Named(names) => {
                self.is_naming = false;
                self.names.extend(names);
                self.reconcile(now, outputs);
            }
            MemberInput::Released(number) => self.released(now, number, outputs),
            MemberInput::Polled => {
                self.polled_at = now;
                if self.state == MemberState::Away {
                    self.state = MemberState::Joining;
                    self.due_at = now;
                }
            }
            MemberInput::Subscribed(subscription) => {
                self.subscription = subscription;
                self.due_at = now;
            }
            MemberInput::Leave => self.state = MemberState::Leaving,
            MemberInput::Tick | MemberInput::Answered(_) | MemberInput::Counted(_) => {}
        }
        self.leave_if_poll_overdue(now, outputs);
        self.send_due_heartbeat(now, outputs);
    }

    fn on_response(
        &mut self,
        now: Instant,
        response: &ConsumerGroupHeartbeatResponse,
        outputs: &mut Vec<MemberAction>,
    ) {
        let (owned, subscription) = match self.requested.take() {
            Some(InFlightHeartbeat::Report(owned, subscription)) => (owned, subscription),
            Some(InFlightHeartbeat::Leave) => return self.left(outputs),
            None => return,
        };
        let is_in = matches!(self.state, MemberState::Joining | MemberState::Member);
        if !response.error_code.is_none() {
            if is_in {
                self.rejected(now, response, outputs);
            } else {
                self.epoch = JOINING;
            }
            return;
        }
        // Kept even while leaving: the leave request needs the id and the epoch.
        self.epoch = response.member_epoch;
        if let Some(member_id) = response.member_id.as_ref().filter(|id| !id.is_empty()) {
            self.member_id = member_id.to_string();
        }
        if !is_in {
            return;
        }
        self.backoff.reset();
        self.known = ReportedState { is_known: true, owned, subscription: Some(subscription) };
        self.state = MemberState::Member;
        let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or_default();
        self.due_at = now + Duration::from_millis(interval).max(SHORTEST_INTERVAL);
        outputs.push(MemberAction::UpdateIdentity(self.standing()));
        if let Some(assignment) = &response.assignment {
            self.target = places(assignment);
        }
        self.reconcile(now, outputs);
    }

    fn standing(&self) -> MemberIdentity {
        MemberIdentity { member_id: self.member_id.clone(), epoch: self.epoch }
    }

    /// Handles a request that got no response. The coordinator may or may not have processed it.
    fn on_no_response(&mut self, now: Instant) {
        if matches!(self.requested.take(), Some(InFlightHeartbeat::Leave)) {
            // No retry of a leave request: the session will expire.
            self.epoch = JOINING;
        }
        self.known = ReportedState::default();
        self.due_at = now + self.backoff.next_delay();
    }

    fn rejected(
        &mut self,
        now: Instant,
        response: &ConsumerGroupHeartbeatResponse,
        outputs: &mut Vec<MemberAction>,
    ) {
        let code = response.error_code;
        self.known = ReportedState::default();
        self.due_at = now + self.backoff.next_delay();
        match code {
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => {
                outputs.push(MemberAction::FindCoordinator);
            }
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => {
                self.state = MemberState::Joining;
                self.reset_assignment(outputs);
            }
            code if code.is_retriable() => {}
            _ => {
                self.reset_assignment(outputs);
                self.state = MemberState::Over;
                let message = response.error_message.as_ref().map(ToString::to_string);
                let what = format!("membership in group {}", self.options.group);
                let failed = Refused { code, message }.of(what);
                outputs.push(MemberAction::Notify(MembershipNotice::Failed(failed)));
            }
        }
    }

    /// Handles the member's removal by the coordinator: its partitions are lost, and it joins
    /// again.
    fn reset_assignment(&mut self, outputs: &mut Vec<MemberAction>) {
        let lost = self.keys(&self.owned);
        self.epoch = JOINING;
        self.owned.clear();
        self.target.clear();
        self.releasing = None;
        self.known = ReportedState::default();
        outputs.push(MemberAction::UpdateIdentity(MemberIdentity::default()));
        if !lost.is_empty() {
            outputs.push(MemberAction::Notify(MembershipNotice::Lost(lost)));
        }
    }

    /// Takes the next step from the owned partitions to the target.
    fn reconcile(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        if self.state != MemberState::Member || self.releasing.is_some() {
            return;
        }
        let unnamed = self.target.iter().map(|place| place.topic_id);
        let unnamed: BTreeSet<Uuid> = unnamed.filter(|id| !self.names.contains_key(id)).collect();
        if !unnamed.is_empty() && !self.is_naming {
            self.is_naming = true;
            outputs.push(MemberAction::ResolveTopicNames(unnamed));
        }
        let leaving: BTreeSet<TopicIdPartition> =
            self.owned.difference(&self.target).copied().collect();
        if !leaving.is_empty() {
            self.notices += 1;
            let keys = self.keys(&leaving);
            self.releasing = Some((self.notices, leaving));
            outputs.push(MemberAction::Notify(MembershipNotice::Revoking(self.notices, keys)));
            return;
        }
        let coming = self.target.difference(&self.owned).copied();
        let coming: BTreeSet<TopicIdPartition> =
            coming.filter(|place| self.names.contains_key(&place.topic_id)).collect();
        if !coming.is_empty() {
            let keys = self.keys(&coming);
            self.owned.extend(coming);
            outputs.push(MemberAction::Notify(MembershipNotice::Assigned(keys)));
        }
        if self.owned != self.known.owned {
            self.due_at = now;
        }
    }

    fn released(&mut self, now: Instant, number: u64, outputs: &mut Vec<MemberAction>) {
        let Some((_, places)) = self.releasing.take_if(|releasing| releasing.0 == number) else {
            return;
        };
        self.owned.retain(|place| !places.contains(place));
        self.reconcile(now, outputs);
    }

    /// Leaves the group if the application has stopped polling, so that other members take over.
    fn leave_if_poll_overdue(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        let is_in = matches!(self.state, MemberState::Joining | MemberState::Member);
        if is_in && now >= self.polled_at + self.options.max_poll_interval {
            let epoch = self.epoch;
            self.reset_assignment(outputs);
            self.epoch = epoch;
            self.state = MemberState::Away;
        }
    }

    fn left(&mut self, outputs: &mut Vec<MemberAction>) {
        self.epoch = JOINING;
        if self.state == MemberState::Leaving {
            self.state = MemberState::Over;
        }
        outputs.push(MemberAction::UpdateIdentity(MemberIdentity::default()));
    }

    /// Sends a heartbeat if one is due and no request is in flight.
    fn send_due_heartbeat(&mut self, now: Instant, outputs: &mut Vec<MemberAction>) {
        if self.state == MemberState::Over {
            self.requested = None;
            outputs.push(MemberAction::End);
            return;
        }
        if self.requested.is_some() {
            return;
        }
        match self.state {
            MemberState::Joining | MemberState::Member if now >= self.due_at => {
                let request = self.report();
                self.requested =
                    Some(InFlightHeartbeat::Report(self.owned.clone(), self.subscription.clone()));
                outputs.push(MemberAction::Ask(CoordinatorRequest::Report(request)));
            }
            MemberState::Away | MemberState::Leaving if self.epoch > 0 => {
                self.requested = Some(InFlightHeartbeat::Leave);
                outputs.push(MemberAction::Ask(CoordinatorRequest::Report(self.leave_request())));
            }
            MemberState::Leaving => {
                self.state = MemberState::Over;
                outputs.push(MemberAction::End);
            }
            MemberState::Joining | MemberState::Member | MemberState::Away | MemberState::Over => {}
        }
    }

    fn report(&self) -> ConsumerGroupHeartbeatRequest {
        let is_full = self.epoch == JOINING || !self.known.is_known;
        let mut request = self.request(self.epoch);
        if is_full {
            let timeout = self.options.max_poll_interval.as_millis();
            request.rebalance_timeout_ms = i32::try_from(timeout).unwrap_or(i32::MAX);
            request.rack_id = self.rack.as_deref().map(Into::into);
            request.server_assignor = self.options.server_assignor.as_deref().map(Into::into);
        }
        if is_full || self.owned != self.known.owned {
            request.topic_partitions = Some(owned_partitions(&self.owned));
        }
        let before = self.known.subscription.as_ref();
        if is_full || before != Some(&self.subscription) {
            match &self.subscription {
                Subscription::Topics(topics) => {
                    let names = topics.iter().map(|name| (**name).into());
                    request.subscribed_topic_names = Some(names.collect());
                    // An empty expression removes the one sent before.
                    let had_pattern = matches!(before, Some(Subscription::Pattern(_)));
                    request.subscribed_topic_regex = had_pattern.then(|| "".into());
                }
                Subscription::Pattern(pattern) => {
                    request.subscribed_topic_names = Some(Vec::new());
                    request.subscribed_topic_regex = Some((**pattern).into());
                }
            }
        }
        request
    }

    fn leave_request(&self) -> ConsumerGroupHeartbeatRequest {
        let is_static = self.options.instance_id.is_some();
        self.request(if is_static { LEAVING_STATIC } else { LEAVING })
    }

    fn request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.options.group.as_str().into(),
            member_id: self.member_id.as_str().into(),
            member_epoch,
            instance_id: self.options.instance_id.as_deref().map(Into::into),
            ..Default::default()
        }
    }

    fn keys(&self, places: &BTreeSet<TopicIdPartition>) -> BTreeSet<Key> {
        let key = |place: &TopicIdPartition| {
            Some((Arc::clone(self.names.get(&place.topic_id)?), place.partition))
        };
        places.iter().filter_map(key).collect()
    }
}

fn places(assignment: &ConsumerGroupHeartbeatAssignment) -> BTreeSet<TopicIdPartition> {
    let topics = assignment.topic_partitions.iter();
    topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicIdPartition::new(topic.topic_id, *partition))
        })
        .collect()
}

fn owned_partitions(
    owned: &BTreeSet<TopicIdPartition>,
) -> Vec<ConsumerGroupHeartbeatTopicPartitions> {
    let mut topics: Vec<ConsumerGroupHeartbeatTopicPartitions> = Vec::new();
    for TopicIdPartition { topic_id, partition } in owned {
        match topics.last_mut().filter(|topic| topic.topic_id == *topic_id) {
            Some(topic) => topic.partitions.push(*partition),
            None => topics.push(ConsumerGroupHeartbeatTopicPartitions {
                topic_id: *topic_id,
                partitions: vec![*partition],
            }),
        }
    }
    topics
}

#[cfg(test)]
mod tests;
