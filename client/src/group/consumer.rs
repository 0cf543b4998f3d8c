//! A consumer that reads the partitions its group assigns, and commits its positions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use milena_protocol::ids::{Offset, PartitionIndex};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::driver::{self, DriverHandle};
use super::offsets::{self, CommittedOffset, OffsetCommitter, Offsets};
use super::options::{GroupOptions, Subscription};
use super::step::{MemberIdentity, MemberInput, MembershipNotice};
use crate::client::Client;
use crate::consumer::{
    ConsumedRecord, Consumer, ConsumerOptions, ConsumerStatistics, Ends, Isolation, Key, RECV_TURN,
    Reset, Start,
};
use crate::error::ClientError;
use crate::tasks::SpawnBoxed;

/// The result of a poll.
#[derive(Debug)]
pub enum GroupEvent {
    /// Records; those of one partition come in order.
    Records(Vec<ConsumedRecord>),
    /// Partitions that this member reads from now on. To start elsewhere than at the committed
    /// offset, seek before the next poll.
    Assigned(BTreeSet<Key>),
    /// Partitions that this member gives up at the next poll. No more records of them come. Offsets
    /// of records already processed can still be committed; automatic commits have done so.
    Revoking(BTreeSet<Key>),
    /// Partitions that another member already owns: their offsets can no longer be committed.
    Lost(BTreeSet<Key>),
    /// No event within the time limit.
    Nothing,
}

/// The identity with which a group member commits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMetadata {
    /// The group id.
    pub group: String,
    /// The member id; empty while it is not a member.
    pub member_id: String,
    /// The member epoch or generation; −1 while it is not a member.
    pub epoch: i32,
    /// The instance id, if the member is static.
    pub instance_id: Option<String>,
}

/// A group member that reads its assigned partitions.
///
/// It joins on creation; a background task keeps the membership alive. Records returned by one poll
/// count as processed at the next one, which commits them if commits are automatic. Dropping the
/// consumer leaves the group without a commit; [`GroupConsumer::close`] first commits the processed
/// records.
///
/// # Examples
///
/// ```no_run
/// # use milena_client::client::Client;
/// use milena_client::consumer::ConsumerOptions;
/// use milena_client::group::{GroupConsumer, GroupEvent, GroupOptions, Subscription};
/// use std::time::Duration;
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let topics = Subscription::topics(["orders"]);
/// let group = GroupOptions::new("billing");
/// let mut consumer = GroupConsumer::join(&client, topics, group, ConsumerOptions::default());
/// for _ in 0..60 {
///     match consumer.poll(Duration::from_secs(1)).await? {
///         GroupEvent::Records(records) => println!("received {} records", records.len()),
///         GroupEvent::Revoking(partitions) => println!("giving up {partitions:?}"),
///         GroupEvent::Assigned(_) | GroupEvent::Lost(_) | GroupEvent::Nothing => {}
///     }
/// }
/// consumer.commit().await?;
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct GroupConsumer {
    consumer: Consumer,
    client: Client,
    options: GroupOptions,
    isolation: Isolation,
    reset: Reset,
    requests: mpsc::UnboundedSender<MemberInput>,
    notices: mpsc::UnboundedReceiver<MembershipNotice>,
    standing: watch::Receiver<MemberIdentity>,
    /// The partitions assigned by the group, each with the number of its assignment.
    owned: BTreeMap<Key, u64>,
    assignments: u64,
    /// Partitions whose starting offset is known, and which are being read.
    placed: BTreeSet<Key>,
    /// Partitions to give up at the next poll, with their positions.
    leaving: Offsets,
    /// The number of the latest revocation, until the application is notified.
    revoking: Option<u64>,
    release: Option<u64>,
    /// Events for the next polls.
    events: VecDeque<Result<GroupEvent, ClientError>>,
    tasks: JoinSet<OffsetTaskResult>,
    /// The offsets that the group has committed, as far as known.
    committed: Offsets,
    /// The first offset of the last poll in each partition. Those records may be unprocessed.
    unprocessed: Vec<(Key, Offset)>,
    is_committing: bool,
    commit_at: Instant,
    polled_at: Option<Instant>,
}

/// The result of a background task.
#[derive(Debug)]
enum OffsetTaskResult {
    Found(BTreeMap<Key, u64>, Result<Offsets, ClientError>),
    Committed(Offsets, Result<(), ClientError>),
    /// The offsets of revoked partitions are committed, so the application can be notified.
    Settled(u64, BTreeSet<Key>),
}

impl GroupConsumer {
    /// Joins a group in the background, with connections of its own. Must be called on a tokio
    /// runtime.
    pub fn join(
        client: &Client,
        wanted: Subscription,
        options: GroupOptions,
        reading: ConsumerOptions,
    ) -> Self {
        let DriverHandle { requests, notices, standing } =
            driver::start(client, options.clone(), &reading.rack, wanted);
        let now = Instant::now();
        Self {
            client: client.apart(),
            isolation: reading.isolation,
            reset: reading.reset,
            consumer: Consumer::new(client, reading),
            commit_at: now + options.auto_commit.unwrap_or_default(),
            options,
            requests,
            notices,
            standing,
            owned: BTreeMap::new(),
            assignments: 0,
            placed: BTreeSet::new(),
            leaving: Offsets::new(),
            revoking: None,
            release: None,
            events: VecDeque::new(),
            tasks: JoinSet::new(),
            committed: Offsets::new(),
            unprocessed: Vec::new(),
            is_committing: false,
            polled_at: None,
        }
    }

    /// Waits up to `limit` for records or a change of the assignment. Cancel-safe: dropping the
    /// future loses nothing.
    ///
    /// # Errors
    /// When a partition cannot be read, a partition has no committed offset and there is no reset
    /// policy, or the group rejects the member. After the first two, the next poll continues.
    pub async fn poll(&mut self, limit: Duration) -> Result<GroupEvent, ClientError> {
        self.unprocessed.clear();
        if let Some(event) = self.wait_for_event(limit).await? {
            return Ok(event);
        }
        let records = self.consumer.drain_ready();
        let runs = records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic);
        self.unprocessed.extend(runs.filter_map(<[_]>::first).map(place_of));
        Ok(GroupEvent::Records(records))
    }

    /// Waits for the next record. It counts as a poll that returns one record, so a commit covers
    /// only the records that were returned. Cancel-safe.
    ///
    /// Changes of the assignment are handled without notice. An application that commits manually
    /// and must do so before it loses a partition needs [`GroupConsumer::poll`].
    ///
    /// # Errors
    /// As [`GroupConsumer::poll`].
    pub async fn recv(&mut self) -> Result<ConsumedRecord, ClientError> {
        self.unprocessed.clear();
        loop {
            self.confirm_revocation();
            while let Some(done) = self.tasks.try_join_next() {
                if let Ok(done) = done {
                    self.handle_task(done);
                }
            }
            if self.events.is_empty() && self.notices.is_empty() {
                self.commit_when_due();
                self.report_poll();
                if let Some(record) = self.consumer.take_ready() {
                    self.unprocessed.push(place_of(&record));
                    return Ok(record);
                }
            }
            self.wait_for_event(RECV_TURN).await?;
        }
    }

    /// Waits up to `limit` for an event; `None` means that records are ready.
    async fn wait_for_event(&mut self, limit: Duration) -> Result<Option<GroupEvent>, ClientError> {
        let deadline = Instant::now() + limit;
        self.confirm_revocation();
        self.commit_when_due();
        loop {
            self.report_poll();
            if let Some(event) = self.events.pop_front() {
                if matches!(event, Ok(GroupEvent::Revoking(_))) {
                    self.release = self.revoking.take();
                }
                return event.map(Some);
            }
            let left =
                deadline.saturating_duration_since(Instant::now()).min(self.poll_report_interval());
            tokio::select! {
                biased;
                notice = self.notices.recv() => match notice {
                    Some(notice) => self.handle_notice(notice),
                    None => return Err(ClientError::Closed),
                },
                Some(done) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    // A task that panicked returns no result.
                    if let Ok(done) = done {
                        self.handle_task(done);
                    }
                }
                has_records = self.consumer.fill(left) => {
                    if has_records? {
                        return Ok(None);
                    }
                    if Instant::now() >= deadline {
                        return Ok(Some(GroupEvent::Nothing));
                    }
                }
            }
        }
    }

    /// Changes the subscription.
    pub fn subscribe(&self, wanted: Subscription) {
        let _ = self.requests.send(MemberInput::Subscribed(wanted));
    }

    /// Commits the positions of all partitions and waits for the response.
    ///
    /// # Errors
    /// When the coordinator does not respond or rejects the commit, for example because this
    /// consumer is no longer a member.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let offsets = self.uncommitted_offsets();
        self.commit_offsets(offsets).await
    }

    /// Commits the given offsets and waits for the response. Each offset is that of the next record
    /// to read.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit`].
    pub async fn commit_offsets(&mut self, offsets: Offsets) -> Result<(), ClientError> {
        self.committer().commit(offsets.clone()).await?;
        self.committed.extend(offsets);
        Ok(())
    }

    /// Returns the group's committed offsets. Partitions without one are omitted.
    ///
    /// # Errors
    /// When the coordinator does not respond or rejects the request.
    pub async fn committed(&self, partitions: &[Key]) -> Result<Offsets, ClientError> {
        offsets::fetch(&self.client, &self.options.group, partitions, self.is_stable()).await
    }

    /// Returns the partitions that are currently being consumed.
    pub fn assignment(&self) -> &BTreeSet<Key> {
        &self.placed
    }

    /// Returns the identity with which this member commits.
    pub fn metadata(&self) -> GroupMetadata {
        let standing = self.standing.borrow().clone();
        GroupMetadata {
            group: self.options.group.clone(),
            member_id: standing.member_id,
            epoch: standing.epoch,
            instance_id: self.options.instance_id.clone(),
        }
    }

    /// Returns the positions of all partitions, including those that will be given up at the next
    /// poll.
    pub fn positions(&self) -> Offsets {
        let mut positions = self.leaving.clone();
        positions.extend(self.placed.iter().filter_map(|key| self.position_of(key)));
        positions
    }

    /// Returns the offset after the last returned record; `None` if the partition is not being
    /// consumed.
    pub fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        self.consumer.position(topic, partition)
    }

    /// Returns the offsets that bound the partition's log, as of the leader's last response.
    pub fn ends(&self, topic: &str, partition: PartitionIndex) -> Option<Ends> {
        self.consumer.ends(topic, partition)
    }

    /// As [`Consumer::statistics`].
    pub fn statistics(&self) -> ConsumerStatistics {
        self.consumer.statistics()
    }

    /// As [`Consumer::is_transactional`].
    pub fn is_transactional(&self, record: &ConsumedRecord) -> bool {
        self.consumer.is_transactional(record)
    }

    /// As [`Consumer::take_stall`].
    pub fn take_stall(&mut self) -> Option<ClientError> {
        self.consumer.take_stall()
    }

    /// Returns whether partitions are assigned and all have been read to the end of their logs, as
    /// of the last responses.
    pub fn is_at_end(&self) -> bool {
        !self.placed.is_empty()
            && self.placed.len() == self.owned.len()
            && self.consumer.is_at_end()
    }

    /// As [`GroupConsumer::is_at_end`], with the lookup of [`Consumer::confirm_end`].
    ///
    /// # Errors
    /// As [`Consumer::confirm_end`].
    pub async fn confirm_end(&mut self) -> Result<bool, ClientError> {
        Ok(self.is_at_end() && self.consumer.confirm_end().await?)
    }

    /// Moves the position of an assigned partition to `start`.
    pub fn seek(&mut self, topic: &str, partition: PartitionIndex, start: Start) {
        if self.placed.contains(&(Arc::from(topic), partition)) {
            self.consumer.seek(topic, partition, start);
        }
    }

    /// Stops fetching a partition until it is resumed. Records that are already fetched are still
    /// returned.
    pub fn pause(&mut self, topic: &str, partition: PartitionIndex) {
        self.consumer.pause(topic, partition);
    }

    /// Resumes a paused partition.
    pub fn resume(&mut self, topic: &str, partition: PartitionIndex) {
        self.consumer.resume(topic, partition);
    }

    /// Leaves the group and waits for the coordinator's acknowledgement. A static member's
    /// partitions are kept for it until its session expires.
    ///
    /// With automatic commits, it first commits the records before those of the last poll, whose
    /// processing may have failed. To commit those too, call [`GroupConsumer::commit`] first.
    ///
    /// # Errors
    /// When the last commit fails; the member leaves nevertheless.
    pub async fn close(mut self) -> Result<(), ClientError> {
        // Their work is done below, or not needed any more.
        self.tasks.shutdown().await;
        let outcome = match self.options.auto_commit {
            Some(_) => self.commit_offsets(self.processed_offsets()).await,
            None => Ok(()),
        };
        let outcome = outcome.or_else(|error| match error.is_of_the_past() {
            // The partition's new owner reads the records again.
            true => Ok(()),
            false => Err(error),
        });
        let _ = self.requests.send(MemberInput::Leave);
        let over = async { while self.notices.recv().await.is_some() {} };
        // If the coordinator is gone, the session expires without it.
        let _ = timeout(self.client.options().patience, over).await;
        outcome
    }

    /// Returns an identity, and the positions that a transaction may commit under it; `None` if
    /// this is not a member. The coordinator would accept a commit that names no member, and one
    /// for a lost partition under the identity of a later membership.
    pub(crate) fn owned_positions(&mut self) -> Option<(GroupMetadata, Offsets)> {
        // In this order: a loss is notified before the identity of the next membership is set.
        let metadata = self.metadata();
        while let Ok(notice) = self.notices.try_recv() {
            self.handle_notice(notice);
        }
        (metadata.epoch >= 0).then(|| (metadata, self.positions()))
    }

    fn committer(&self) -> OffsetCommitter {
        OffsetCommitter {
            client: self.client.clone(),
            group: self.options.group.clone(),
            instance_id: self.options.instance_id.clone(),
            standing: self.standing.clone(),
        }
    }

    /// Returns whether offset fetches wait for open transactions.
    fn is_stable(&self) -> bool {
        self.isolation == Isolation::ReadCommitted
    }

    fn position_of(&self, key: &Key) -> Option<(Key, CommittedOffset)> {
        let offset = self.consumer.position(&key.0, key.1)?;
        let leader_epoch = self.consumer.position_epoch(key);
        Some((key.clone(), CommittedOffset { leader_epoch, ..CommittedOffset::at(offset) }))
    }

    /// Returns the positions that are not committed yet.
    fn uncommitted_offsets(&self) -> Offsets {
        let mut open = self.positions();
        let is_new = |key: &Key, position: &CommittedOffset| {
            self.committed.get(key).map(|committed| committed.offset) != Some(position.offset)
        };
        open.retain(|key, position| is_new(key, position));
        open
    }

    /// As [`Self::uncommitted_offsets`], without the records of the last poll.
    fn processed_offsets(&self) -> Offsets {
        let mut offsets = self.uncommitted_offsets();
        for (key, first) in &self.unprocessed {
            // The application may have committed some of them itself.
            let end = self.committed.get(key).map_or(*first, |it| it.offset.max(*first));
            if let Some(position) = offsets.get_mut(key).filter(|it| it.offset > end) {
                *position = CommittedOffset::at(end);
            }
        }
        offsets
    }

    /// Returns how often the background task must be notified that the application is polling.
    fn poll_report_interval(&self) -> Duration {
        self.options.max_poll_interval / 4
    }

    fn report_poll(&mut self) {
        let now = Instant::now();
        let is_due = self.polled_at.is_none_or(|at| now >= at + self.poll_report_interval() / 2);
        if is_due {
            self.polled_at = Some(now);
            let _ = self.requests.send(MemberInput::Polled);
        }
    }

    /// Polling again confirms that the application has given up the revoked partitions.
    fn confirm_revocation(&mut self) {
        if let Some(number) = self.release.take() {
            for key in std::mem::take(&mut self.leaving).keys() {
                self.committed.remove(key);
            }
            let _ = self.requests.send(MemberInput::Released(number));
        }
    }

    fn commit_when_due(&mut self) {
        let Some(interval) = self.options.auto_commit else { return };
        let now = Instant::now();
        if now < self.commit_at || self.is_committing {
            return;
        }
        self.commit_at = now + interval;
        let offsets = self.uncommitted_offsets();
        if offsets.is_empty() {
            return;
        }
        self.is_committing = true;
        let committer = self.committer();
        self.tasks.spawn_boxed(async move {
            let outcome = committer.commit(offsets.clone()).await;
            OffsetTaskResult::Committed(offsets, outcome)
        });
    }

    fn handle_notice(&mut self, notice: MembershipNotice) {
        match notice {
            MembershipNotice::Assigned(keys) => self.begin(keys),
            MembershipNotice::Revoking(number, keys) => self.revoke_partitions(number, keys),
            MembershipNotice::Lost(keys) => {
                tracing::warn!(group = self.options.group, partitions = ?keys, "partitions lost");
                self.forget(&keys);
                self.revoking = None;
                self.events.push_back(Ok(GroupEvent::Lost(keys)));
            }
            MembershipNotice::Failed(error) | MembershipNotice::Troubled(error) => {
                self.events.push_back(Err(error))
            }
        }
    }

    /// Looks up the starting offsets of newly assigned partitions.
    fn begin(&mut self, keys: BTreeSet<Key>) {
        tracing::info!(group = self.options.group, partitions = ?keys, "partitions assigned");
        self.assignments += 1;
        let number = self.assignments;
        let sought: BTreeMap<Key, u64> = keys.into_iter().map(|key| (key, number)).collect();
        self.owned.extend(sought.clone());
        self.look_up(sought);
    }

    fn look_up(&mut self, sought: BTreeMap<Key, u64>) {
        let (client, group, stable) =
            (self.client.clone(), self.options.group.clone(), self.is_stable());
        self.tasks.spawn_boxed(async move {
            let keys: Vec<Key> = sought.keys().cloned().collect();
            let found = offsets::fetch(&client, &group, &keys, stable).await;
            OffsetTaskResult::Found(sought, found)
        });
    }

    /// Stops reading revoked partitions and commits their positions.
    fn revoke_partitions(&mut self, number: u64, keys: BTreeSet<Key>) {
        tracing::info!(group = self.options.group, partitions = ?keys, "partitions revoked");
        let positions = keys.iter().filter(|key| self.placed.contains(*key));
        let positions: Offsets = positions.filter_map(|key| self.position_of(key)).collect();
        let reported: BTreeSet<Key> = keys.intersection(&self.placed).cloned().collect();
        let open = self.uncommitted_offsets();
        self.forget(&keys);
        if reported.is_empty() {
            // The application was never notified of these partitions.
            let _ = self.requests.send(MemberInput::Released(number));
            return;
        }
        self.leaving.extend(positions);
        self.revoking = Some(number);
        if self.options.auto_commit.is_none() {
            self.handle_task(OffsetTaskResult::Settled(number, reported));
            return;
        }
        let offsets: Offsets = open.into_iter().filter(|(key, _)| keys.contains(key)).collect();
        let committer = self.committer();
        self.tasks.spawn_boxed(async move {
            // If the commit fails, the new owner reads the records again.
            if let Err(error) = committer.commit(offsets).await {
                tracing::warn!(%error, "the offsets of revoked partitions were not committed");
            }
            OffsetTaskResult::Settled(number, reported)
        });
    }

    fn forget(&mut self, keys: &BTreeSet<Key>) {
        for key in keys {
            self.consumer.unassign(&key.0, key.1);
            self.owned.remove(key);
            self.placed.remove(key);
            self.leaving.remove(key);
            self.committed.remove(key);
        }
    }

    fn handle_task(&mut self, done: OffsetTaskResult) {
        match done {
            OffsetTaskResult::Found(sought, Ok(found)) => self.start_reading(sought, found),
            OffsetTaskResult::Found(sought, Err(error)) => {
                self.look_up(sought);
                self.events.push_back(Err(error));
            }
            OffsetTaskResult::Committed(offsets, Ok(())) => {
                self.is_committing = false;
                let is_owned = |key: &Key| self.placed.contains(key);
                self.committed.extend(offsets.into_iter().filter(|(key, _)| is_owned(key)));
            }
            OffsetTaskResult::Committed(_, Err(error)) => {
                self.is_committing = false;
                // A rejection after a rebalance is reported separately, as lost partitions.
                if !error.is_of_the_past() {
                    self.events.push_back(Err(error));
                }
            }
            OffsetTaskResult::Settled(number, keys) => {
                // Otherwise they were lost in the meantime, and the application was already
                // notified.
                if self.revoking == Some(number) {
                    self.events.push_back(Ok(GroupEvent::Revoking(keys)));
                }
            }
        }
    }

    /// Starts reading at the committed offsets, or according to the reset policy.
    fn start_reading(&mut self, sought: BTreeMap<Key, u64>, mut found: Offsets) {
        let mut reported = BTreeSet::new();
        for (key, number) in sought {
            if self.owned.get(&key) != Some(&number) {
                continue;
            }
            let topic = Arc::clone(&key.0);
            match (found.remove(&key), self.reset) {
                (Some(committed), _) => {
                    self.consumer.resume_at(&key, committed.offset, committed.leader_epoch);
                    self.committed.insert(key.clone(), committed);
                }
                (None, Reset::Beginning) => self.consumer.assign(topic, key.1, Start::Beginning),
                (None, Reset::End) => self.consumer.assign(topic, key.1, Start::End),
                (None, Reset::Fail) => {
                    self.events.push_back(Err(ClientError::NoOffset {
                        group: self.options.group.clone(),
                        topic: key.0.to_string(),
                        partition: key.1,
                    }));
                    continue;
                }
            }
            self.placed.insert(key.clone());
            reported.insert(key);
        }
        if !reported.is_empty() {
            self.events.push_back(Ok(GroupEvent::Assigned(reported)));
        }
    }
}

fn place_of(record: &ConsumedRecord) -> (Key, Offset) {
    ((Arc::clone(&record.topic), record.partition), record.offset)
}
