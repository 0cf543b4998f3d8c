//! Runs a member's state machine in one task: sends its requests to the coordinator, drives its
//! timers, and passes messages between it and the application. The only decision it makes itself is
//! the choice of protocol.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::api::ApiKey;
use milena_protocol::api::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use milena_protocol::api::join_group::JoinGroupRequest;
use milena_protocol::api::sync_group::SyncGroupRequest;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::classic::ClassicMember;
use super::member::ConsumerMember;
use super::options::{GroupOptions, GroupProtocol, Subscription};
use super::step::{
    CoordinatorRequest, CoordinatorResponse, MemberAction, MemberIdentity, MemberInput,
    MembershipNotice,
};
use crate::client::{Client, Topics};
use crate::connection::Connection;
use crate::entropy::fresh_id;
use crate::error::ClientError;
use crate::tasks::SpawnBoxed;

/// The delay before topic names or partition counts are requested again.
const METADATA_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The application's end of the driver. Dropping it makes the member leave.
#[derive(Debug)]
pub struct DriverHandle {
    pub requests: mpsc::UnboundedSender<MemberInput>,
    pub notices: mpsc::UnboundedReceiver<MembershipNotice>,
    pub standing: watch::Receiver<MemberIdentity>,
}

/// Starts a membership. Must be called on a tokio runtime.
pub fn start(
    client: &Client,
    options: GroupOptions,
    rack: &str,
    wanted: Subscription,
) -> DriverHandle {
    let (requests, requested) = mpsc::unbounded_channel();
    let (report, notices) = mpsc::unbounded_channel();
    let (stand, standing) = watch::channel(MemberIdentity::default());
    let driver = MembershipDriver {
        // The coordinator may delay a request, which blocks every later one on its connection.
        client: client.apart(),
        options,
        rack: rack.to_owned(),
        wanted,
        machine: None,
        coordinator: None,
        tasks: JoinSet::new(),
        outputs: VecDeque::new(),
        requested,
        report,
        stand,
        last_contact_at: Instant::now(),
    };
    crate::tasks::spawn(driver.run());
    DriverHandle { requests, notices, standing }
}

/// A member of either protocol.
enum MemberStateMachine {
    Consumer(ConsumerMember),
    Classic(ClassicMember),
}

impl MemberStateMachine {
    fn step(&mut self, now: Instant, input: MemberInput, outputs: &mut Vec<MemberAction>) {
        match self {
            Self::Consumer(member) => member.step(now, input, outputs),
            Self::Classic(member) => member.step(now, input, outputs),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Consumer(member) => member.deadline(),
            Self::Classic(member) => member.deadline(),
        }
    }
}

struct MembershipDriver {
    client: Client,
    options: GroupOptions,
    rack: String,
    wanted: Subscription,
    machine: Option<MemberStateMachine>,
    coordinator: Option<Arc<Connection>>,
    tasks: JoinSet<DriverEvent>,
    outputs: VecDeque<MemberAction>,
    requested: mpsc::UnboundedReceiver<MemberInput>,
    report: mpsc::UnboundedSender<MembershipNotice>,
    stand: watch::Sender<MemberIdentity>,
    /// When the coordinator last responded, or was last reported as unresponsive.
    last_contact_at: Instant,
}

/// The result of a background task.
enum DriverEvent {
    /// The lookup of the coordinator.
    Found(Result<Arc<Connection>, ClientError>),
    /// The coordinator's response.
    Replied(Result<CoordinatorResponse, ClientError>),
    Named(BTreeMap<Uuid, Arc<str>>),
    Counted(BTreeMap<Arc<str>, usize>),
}

impl MembershipDriver {
    async fn run(mut self) {
        self.find_coordinator();
        let mut is_left = false;
        loop {
            let deadline = self.machine.as_ref().and_then(MemberStateMachine::deadline);
            let wake = async {
                match deadline {
                    Some(at) => sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let input = tokio::select! {
                request = self.requested.recv(), if !is_left => {
                    is_left = matches!(request, None | Some(MemberInput::Leave));
                    request.unwrap_or(MemberInput::Leave)
                }
                Some(event) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    match event.map(|event| self.handle_event(event)) {
                        Ok(Some(input)) => input,
                        Ok(None) => continue,
                        // A task that panicked returns no result.
                        Err(_) => MemberInput::Unanswered,
                    }
                }
                () = wake => MemberInput::Tick,
            };
            if self.machine.is_none() && !self.before(&input) {
                return;
            }
            if !self.step(input) {
                return;
            }
        }
    }

    /// Handles an input while the protocol is not chosen yet. Returns whether to continue.
    fn before(&mut self, input: &MemberInput) -> bool {
        match input {
            MemberInput::Subscribed(wanted) => self.wanted = wanted.clone(),
            MemberInput::Leave => return false,
            _ => {}
        }
        let Some(coordinator) = &self.coordinator else { return true };
        let is_served = coordinator.version_of::<ConsumerGroupHeartbeatRequest>();
        match (self.options.protocol, is_served) {
            (GroupProtocol::Classic, _) | (GroupProtocol::Auto, Err(_)) => self.begin_classic(),
            (GroupProtocol::Auto | GroupProtocol::Consumer, Ok(_)) => {
                let (options, wanted) = (self.options.clone(), self.wanted.clone());
                let now = Instant::now();
                let member = ConsumerMember::new(options, &self.rack, wanted, fresh_id(), now);
                self.machine = Some(MemberStateMachine::Consumer(member));
                true
            }
            (GroupProtocol::Consumer, Err(error)) => {
                let _ = self.report.send(MembershipNotice::Failed(error));
                false
            }
        }
    }

    /// Switches to the classic protocol. Returns whether that is possible.
    fn begin_classic(&mut self) -> bool {
        let (options, wanted) = (self.options.clone(), self.wanted.clone());
        match ClassicMember::new(options, &self.rack, wanted, Instant::now()) {
            Ok(member) => self.machine = Some(MemberStateMachine::Classic(member)),
            Err(error) => {
                let _ = self.report.send(MembershipNotice::Failed(error));
                return false;
            }
        }
        true
    }

    /// Takes one step and carries out its actions. Returns whether to continue.
    fn step(&mut self, input: MemberInput) -> bool {
        let Some(machine) = &mut self.machine else { return true };
        if let MemberInput::Subscribed(wanted) = &input {
            self.wanted = wanted.clone();
        }
        let mut outputs = Vec::new();
        machine.step(Instant::now(), input, &mut outputs);
        self.outputs.extend(outputs);
        while let Some(output) = self.outputs.pop_front() {
            match output {
                MemberAction::Ask(question) => self.spawn_request(question),
                MemberAction::FindCoordinator => {
                    self.coordinator = None;
                }
                MemberAction::HangUp => {
                    self.tasks = JoinSet::new();
                    self.client = self.client.apart();
                    self.coordinator = None;
                }
                MemberAction::ResolveTopicNames(ids) => self.resolve_topic_names(ids),
                MemberAction::CountPartitions(topics) => self.count_partitions(topics),
                MemberAction::Notify(MembershipNotice::Failed(error))
                    if self.can_fall_back(&error) =>
                {
                    // Actions of the machine that failed are dropped.
                    self.outputs.clear();
                    return self.begin_classic() && self.step(MemberInput::Tick);
                }
                // An application that has dropped its end has left.
                MemberAction::Notify(notice) => drop(self.report.send(notice)),
                MemberAction::UpdateIdentity(standing) => {
                    self.stand.send_if_modified(|before| {
                        let is_new = *before != standing;
                        *before = standing;
                        is_new
                    });
                }
                MemberAction::End => return false,
            }
        }
        true
    }

    /// Returns whether the error means that the broker supports the consumer protocol but has it
    /// disabled.
    fn can_fall_back(&self, error: &ClientError) -> bool {
        self.options.protocol == GroupProtocol::Auto
            && matches!(self.machine, Some(MemberStateMachine::Consumer(_)))
            && error.code() == Some(ErrorCode::UNSUPPORTED_VERSION)
    }

    fn find_coordinator(&mut self) {
        let (client, group) = (self.client.clone(), self.options.group.clone());
        self.tasks.spawn_boxed(async move { DriverEvent::Found(find(&client, &group).await) });
    }

    fn spawn_request(&mut self, question: CoordinatorRequest) {
        let (client, group) = (self.client.clone(), self.options.group.clone());
        let known = self.coordinator.clone().filter(|coordinator| !coordinator.is_lost());
        let held = self.options.max_poll_interval;
        self.tasks.spawn_boxed(async move {
            let response = async {
                let coordinator = match known {
                    Some(coordinator) => coordinator,
                    None => find(&client, &group).await?,
                };
                let held = held.saturating_add(client.options().connection.request_timeout);
                call_coordinator(&coordinator, question, held).await
            };
            DriverEvent::Replied(response.await)
        });
    }

    /// Converts an event to an input of the machine, if it has one.
    fn handle_event(&mut self, event: DriverEvent) -> Option<MemberInput> {
        match event {
            DriverEvent::Found(Ok(coordinator)) => {
                self.coordinator = Some(coordinator);
                self.last_contact_at = Instant::now();
                Some(MemberInput::Tick)
            }
            DriverEvent::Found(Err(error)) if is_transient(&error) => {
                self.report_trouble(error);
                self.find_coordinator();
                None
            }
            DriverEvent::Found(Err(error)) => {
                let _ = self.report.send(MembershipNotice::Failed(error));
                self.requested.close();
                None
            }
            DriverEvent::Replied(Ok(reply)) => {
                self.last_contact_at = Instant::now();
                Some(MemberInput::Answered(reply))
            }
            DriverEvent::Replied(Err(error)) => {
                self.coordinator = None;
                if is_transient(&error) {
                    self.report_trouble(error);
                } else {
                    let _ = self.report.send(MembershipNotice::Failed(error));
                    self.requested.close();
                }
                Some(MemberInput::Unanswered)
            }
            DriverEvent::Named(names) => Some(MemberInput::Named(names)),
            DriverEvent::Counted(counts) => Some(MemberInput::Counted(counts)),
        }
    }

    /// Reports an unresponsive coordinator to the application, at most once per the client's
    /// `timeout`.
    fn report_trouble(&mut self, error: ClientError) {
        let timeout = self.client.options().patience;
        if self.last_contact_at.elapsed() >= timeout {
            self.last_contact_at = Instant::now();
            let _ = self.report.send(MembershipNotice::Troubled(ClientError::GaveUp {
                what: format!("the coordinator of group {} did not respond", self.options.group),
                after: timeout,
                last: Some(error.to_string()),
            }));
        }
    }

    fn resolve_topic_names(&mut self, ids: BTreeSet<Uuid>) {
        let client = self.client.clone();
        self.tasks.spawn_boxed(async move {
            let known = |client: &Client| -> BTreeMap<Uuid, Arc<str>> {
                let metadata = client.metadata();
                let topics = metadata.topics.values().filter(|topic| ids.contains(&topic.id));
                topics.map(|topic| (topic.id, Arc::clone(&topic.name))).collect()
            };
            let mut names = known(&client);
            if names.len() < ids.len() {
                if client.refresh(Topics::WithIds(&ids), false).await.is_err() {
                    sleep(METADATA_RETRY_DELAY).await;
                }
                names = known(&client);
            }
            DriverEvent::Named(names)
        });
    }

    fn count_partitions(&mut self, topics: BTreeSet<Arc<str>>) {
        let client = self.client.clone();
        self.tasks.spawn_boxed(async move {
            let names: Vec<&str> = topics.iter().map(AsRef::as_ref).collect();
            while client.refresh(Topics::Named(&names), false).await.is_err() {
                sleep(METADATA_RETRY_DELAY).await;
            }
            let metadata = client.metadata();
            let count = |name: &Arc<str>| {
                let topic = metadata.topic(name)?;
                Some((Arc::clone(name), topic.partitions.len()))
            };
            DriverEvent::Counted(topics.iter().filter_map(count).collect())
        });
    }
}

/// Returns whether a retry may succeed.
fn is_transient(error: &ClientError) -> bool {
    error.is_retriable() || matches!(error, ClientError::GaveUp { .. })
}

async fn find(client: &Client, group: &str) -> Result<Arc<Connection>, ClientError> {
    Ok(client.coordinator(group).await?.1)
}

async fn call_coordinator(
    coordinator: &Connection,
    question: CoordinatorRequest,
    held: Duration,
) -> Result<CoordinatorResponse, ClientError> {
    match question {
        CoordinatorRequest::Report(request) => {
            let version = coordinator.version_of::<ConsumerGroupHeartbeatRequest>()?;
            if version < 1 && request.subscribed_topic_regex.is_some() {
                return Err(ClientError::Unwritable {
                    api: ApiKey::ConsumerGroupHeartbeat,
                    why: "the broker does not support regular expression subscriptions".to_owned(),
                });
            }
            Ok(CoordinatorResponse::Report(coordinator.submit(&request, version)?.wait().await?))
        }
        CoordinatorRequest::Join(request) => {
            let version = coordinator.version_of::<JoinGroupRequest>()?;
            let response = coordinator.submit(&request, version)?;
            Ok(CoordinatorResponse::Join(response.wait_at_most(held).await?))
        }
        CoordinatorRequest::Sync(request) => {
            let version = coordinator.version_of::<SyncGroupRequest>()?;
            let response = coordinator.submit(&request, version)?;
            Ok(CoordinatorResponse::Sync(response.wait_at_most(held).await?))
        }
        CoordinatorRequest::Heartbeat(request) => {
            Ok(CoordinatorResponse::Heartbeat(coordinator.ask(&request).await?))
        }
        CoordinatorRequest::Leave(request) => {
            coordinator.ask(&request).await.map(|_| CoordinatorResponse::Left)
        }
    }
}
