//! Sends a share group member's heartbeats from a separate task, so that the membership stays alive
//! while the application processes records.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use milena_base::backoff::Backoff;
use milena_protocol::api::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::partition::TopicIdPartition;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::options::ShareOptions;
use crate::client::Client;
use crate::error::{ClientError, Refused};

/// The epoch with which a member leaves.
const LEAVE: i32 = -1;
/// How long a dropped consumer stays in its group. Leaders then take the end of its connections
/// for a crash, so that a record that makes it panic reaches the delivery limit.
const STAY_AFTER_DROP: Duration = Duration::from_secs(2);

/// The state of this member in the group.
#[derive(Clone, Debug, Default)]
pub(super) struct MemberStanding {
    /// The assigned partitions.
    pub partitions: Arc<BTreeSet<TopicIdPartition>>,
    /// Whether the coordinator has responded.
    pub is_member: bool,
    /// Why it is not a member, or why the coordinator does not respond.
    pub trouble: Option<ClientError>,
    /// The number of errors so far, so that each is reported to the application once.
    pub troubles: u64,
    /// Whether the last error is fatal.
    pub has_ended: bool,
}

/// The application's end of a membership. The member leaves when it is dropped.
#[derive(Debug)]
pub(super) struct Membership {
    standing: watch::Receiver<MemberStanding>,
    leaves: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Membership {
    /// Joins the group and keeps the membership alive.
    pub(super) fn begin(
        client: &Client,
        options: &ShareOptions,
        member_id: &str,
        topics: &BTreeSet<Arc<str>>,
    ) -> Self {
        let (report, standing) = watch::channel(MemberStanding::default());
        let (leaves, left) = watch::channel(false);
        let member = ShareMember {
            // On the connection of a fetch, a heartbeat would wait until the fetch ends.
            client: client.apart(),
            group: options.group.as_str().into(),
            rack: Some(options.rack.as_str()).filter(|rack| !rack.is_empty()).map(Text::from),
            member_id: member_id.into(),
            topics: topics.iter().map(|topic| Text::from(&**topic)).collect(),
            epoch: 0,
            says_all: true,
            last_contact_at: Instant::now(),
            report,
        };
        Self { standing, leaves, task: crate::tasks::spawn(member.run(left)) }
    }

    /// Returns the latest state of the member.
    pub(super) fn standing(&self) -> MemberStanding {
        self.standing.borrow().clone()
    }

    /// Waits until the state changes. Never completes once the task has ended.
    pub(super) async fn changed(&mut self) {
        if self.standing.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Leaves the group.
    pub(super) async fn end(self) {
        self.leaves.send_replace(true);
        // A task that panicked has left nothing to wait for.
        let _ = self.task.await;
    }
}

/// Waits until the application closes or drops its end, and returns whether it has closed it.
async fn ended(left: &mut watch::Receiver<bool>) -> bool {
    left.wait_for(|leaves| *leaves).await.is_ok()
}

struct ShareMember {
    client: Client,
    group: Text,
    rack: Option<Text>,
    member_id: Text,
    topics: Vec<Text>,
    epoch: i32,
    /// Whether the next heartbeat repeats the topics although it is not a join, because a response
    /// was lost.
    says_all: bool,
    /// When the coordinator last responded, or was last reported as unresponsive.
    last_contact_at: Instant,
    report: watch::Sender<MemberStanding>,
}

impl ShareMember {
    async fn run(mut self, mut left: watch::Receiver<bool>) {
        let mut backoff = Backoff::default();
        loop {
            let next = tokio::select! {
                response = self.beat() => match response {
                    Ok(interval) => {
                        backoff.reset();
                        interval
                    }
                    Err(error) if self.bear(&error) => backoff.next_delay(),
                    Err(error) => {
                        self.report.send_modify(|standing| {
                            *standing = MemberStanding {
                                trouble: Some(error),
                                has_ended: true,
                                ..MemberStanding::default()
                            };
                        });
                        return;
                    }
                },
                is_closed = ended(&mut left) => return self.end(is_closed).await,
            };
            tokio::select! {
                () = sleep(next) => {}
                is_closed = ended(&mut left) => return self.end(is_closed).await,
            }
        }
    }

    async fn end(self, is_closed: bool) {
        if !is_closed {
            sleep(STAY_AFTER_DROP).await;
        }
        self.leave().await;
    }

    /// Sends a heartbeat. Returns the time until the next one.
    async fn beat(&mut self) -> Result<Duration, ClientError> {
        let is_full = self.epoch == 0 || self.says_all;
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            rack_id: self.rack.clone().filter(|_| is_full),
            subscribed_topic_names: is_full.then(|| self.topics.clone()),
        };
        // Assume that the response is lost until it arrives.
        self.says_all = true;
        let (_, coordinator) = self.client.coordinator(&self.group).await?;
        let response = coordinator.ask(&request).await?;
        let message = response.error_message.as_deref();
        Refused::check(response.error_code, message)
            .map_err(|rejected| rejected.of(format!("share group {}", self.group)))?;
        self.says_all = false;
        self.receive(&response);
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        Ok(Duration::from_millis(interval_ms.max(1)))
    }

    fn receive(&mut self, response: &ShareGroupHeartbeatResponse) {
        self.epoch = response.member_epoch;
        self.last_contact_at = Instant::now();
        let reported = response.assignment.as_ref().map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            topics
                .flat_map(|it| {
                    it.partitions.iter().map(|index| TopicIdPartition::new(it.topic_id, *index))
                })
                .collect::<BTreeSet<TopicIdPartition>>()
        });
        self.report.send_if_modified(|standing| {
            let is_news = !standing.is_member || standing.trouble.is_some() || reported.is_some();
            standing.is_member = true;
            standing.trouble = None;
            if let Some(reported) = reported {
                standing.partitions = Arc::new(reported);
            }
            is_news
        });
    }

    /// Handles an error. Returns whether the member can continue.
    fn bear(&mut self, error: &ClientError) -> bool {
        let is_transient = error.is_retriable() || matches!(error, ClientError::GaveUp { .. });
        match error.code() {
            // The group has removed this member, so it joins again.
            Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH) => {
                self.begin_again();
                true
            }
            Some(ErrorCode::GROUP_ID_NOT_FOUND) if self.epoch > 0 => {
                self.begin_again();
                true
            }
            _ if is_transient => {
                self.report_silence(error);
                true
            }
            _ => false,
        }
    }

    fn begin_again(&mut self) {
        self.epoch = 0;
        self.report.send_modify(|standing| {
            let troubles = standing.troubles;
            *standing = MemberStanding { troubles, ..MemberStanding::default() };
        });
    }

    /// Reports an unresponsive coordinator to the application, at most once per the client's
    /// `timeout`.
    fn report_silence(&mut self, error: &ClientError) {
        let timeout = self.client.options().patience;
        if self.last_contact_at.elapsed() < timeout {
            return;
        }
        self.last_contact_at = Instant::now();
        let trouble = ClientError::GaveUp {
            what: format!("the coordinator of share group {} did not respond", self.group),
            after: timeout,
            last: Some(error.to_string()),
        };
        self.report.send_modify(|standing| {
            standing.trouble = Some(trouble);
            standing.troubles += 1;
        });
    }

    /// Leaves the group, so that the group need not wait for the session to expire.
    async fn leave(self) {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id,
            member_epoch: LEAVE,
            ..Default::default()
        };
        if let Ok((_, coordinator)) = self.client.coordinator(&self.group).await {
            // If this request is lost, the session expires by itself.
            let _ = coordinator.ask(&request).await;
        }
    }
}
