//! Share sessions (KIP-932): the broker remembers which partitions a member of a share group
//! reads. ShareFetch and ShareAcknowledge share the session's epoch.
//!
//! Epochs: 0 opens a session, replacing an old one; n ≥ 1 is the n-th request after that, wrapping
//! from 2³¹−1 to 1; −1 ends the session. It also ends with its connection. The member's records are
//! then released immediately, but count as failed only if the member seems to have crashed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use milena_coordinators::share::partition::ShareInput;
use milena_protocol::api::share_fetch::ShareFetchRequest;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::partition::TopicIdPartition;
use milena_runtime::limits::memory_plan::MemoryPart;
use parking_lot::Mutex;

use super::partitions::{GroupHold, SharePartitions};

/// The epoch that opens a session.
pub const FIRST_EPOCH: i32 = 0;
/// The epoch that ends a session.
pub const FINAL_EPOCH: i32 = -1;
/// The memory of a partition in both maps of a session.
const PARTITION_BYTES: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareMember {
    pub group: Text,
    pub id: Text,
}

impl ShareMember {
    fn of(request: &ShareFetchRequest) -> Self {
        let group = request.group_id.clone().unwrap_or_default();
        Self { group, id: request.member_id.clone().unwrap_or_default() }
    }

    /// The number of partitions that take as much memory as its names.
    fn weight(&self) -> usize {
        (self.group.len() + self.id.len()) / PARTITION_BYTES
    }
}

pub struct ShareSessions {
    slots: usize,
    /// The limit of [`SessionTable::partitions`].
    max_partitions: usize,
    partitions: Arc<SharePartitions>,
    table: Mutex<SessionTable>,
}

#[derive(Default)]
struct SessionTable {
    sessions: BTreeMap<ShareMember, ShareSession>,
    /// The partitions of all sessions together, and the weights of their members.
    partitions: usize,
    last_connection: u64,
}

struct ShareSession {
    next_epoch: i32,
    /// In the order of reading.
    order: BTreeMap<u64, TopicIdPartition>,
    places: BTreeMap<TopicIdPartition, u64>,
    next_place: u64,
    /// The connection with which it ends.
    connection: u64,
    _hold: GroupHold,
}

#[derive(Debug)]
pub struct ShareSessionRequest<'a> {
    pub member: &'a ShareMember,
    pub epoch: i32,
    /// Partitions that join the session.
    pub added: Vec<TopicIdPartition>,
    /// Partitions that leave the session.
    pub forgotten: Vec<TopicIdPartition>,
    /// The connection, from [`ShareSessions::connection`].
    pub connection: u64,
}

#[derive(Debug, Default)]
pub struct SessionPartitions {
    /// All of them, in the order of reading.
    pub all: Vec<TopicIdPartition>,
    /// Those that this request has added.
    pub new: Vec<TopicIdPartition>,
}

impl ShareSessions {
    /// Creates a table for up to `slots` sessions, whose members hold records of these share
    /// partitions.
    pub fn new(slots: usize, partitions: Arc<SharePartitions>) -> Self {
        let max_partitions = MemoryPart::ShareSessions.bytes() / PARTITION_BYTES;
        Self { slots, max_partitions, partitions, table: Mutex::default() }
    }

    pub fn count(&self) -> usize {
        self.table.lock().sessions.len()
    }

    pub fn connection(&self) -> u64 {
        let mut table = self.table.lock();
        table.last_connection += 1;
        table.last_connection
    }

    /// Finds or opens the session of a request. The request that ends a session finds it too; then
    /// [`ShareSessions::close`] has to follow.
    ///
    /// # Errors
    /// SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH, or SHARE_SESSION_LIMIT_REACHED.
    pub fn resolve(
        &self,
        request: ShareSessionRequest<'_>,
    ) -> Result<SessionPartitions, ErrorCode> {
        let ShareSessionRequest { member, epoch, added, forgotten, connection } = request;
        let mut table = self.table.lock();
        if epoch == FIRST_EPOCH {
            // The member keeps the records of its last session.
            let last_session = table.remove(member);
            let partitions = table.partitions + member.weight();
            if table.sessions.len() >= self.slots || partitions > self.max_partitions {
                if last_session.is_some() {
                    self.partitions
                        .step_all(&member.group, &ShareInput::MemberLeft(member.id.clone()));
                }
                return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
            }
            table.partitions = partitions;
            let hold = self.partitions.hold(&member.group);
            table.sessions.insert(member.clone(), ShareSession::new(connection, hold));
            assert!(table.sessions.len() <= self.slots, "more share sessions than slots");
        }
        let room = self.max_partitions - table.partitions;
        let session = table.sessions.get_mut(member).ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        if epoch == FINAL_EPOCH {
            return Ok(SessionPartitions::default());
        }
        if session.next_epoch != epoch {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        if added.len() > room {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        let before = session.places.len();
        session.next_epoch = if epoch == i32::MAX { 1 } else { epoch + 1 };
        session.connection = connection;
        let new = added.into_iter().filter(|partition| session.add(*partition)).collect();
        forgotten.iter().for_each(|partition| session.remove(partition));
        let all: Vec<TopicIdPartition> = session.order.values().copied().collect();
        assert_eq!(all.len(), session.places.len(), "a partition has no turn, or two");
        table.partitions = table.partitions - before + all.len();
        assert!(table.partitions <= self.max_partitions, "too many partitions in share sessions");
        Ok(SessionPartitions { all, new })
    }

    /// Returns the partitions of the session that a fetch continues.
    pub fn implied_partitions(&self, request: &ShareFetchRequest) -> Vec<TopicIdPartition> {
        if request.share_session_epoch <= FIRST_EPOCH {
            return Vec::new();
        }
        let table = self.table.lock();
        table
            .sessions
            .get(&ShareMember::of(request))
            .map(|it| it.order.values().copied().collect())
            .unwrap_or_default()
    }

    /// Adds partitions to a fetch's session without serving them, as far as the limit allows.
    pub fn extend(&self, request: &ShareFetchRequest, partitions: &[TopicIdPartition]) {
        let member = &ShareMember::of(request);
        let mut table = self.table.lock();
        let capacity = self.max_partitions - table.partitions;
        let Some(session) = table.sessions.get_mut(member) else { return };
        let added = partitions.iter().take(capacity).filter(|it| session.add(**it)).count();
        table.partitions += added;
    }

    pub fn has_others(&self, member: &ShareMember) -> bool {
        let table = self.table.lock();
        let mut of_group = table.of_group(&member.group);
        of_group.any(|other| other != member)
    }

    /// Moves a partition whose records were sent to the end of the order.
    pub fn served(&self, member: &ShareMember, partition: TopicIdPartition) {
        if let Some(session) = self.table.lock().sessions.get_mut(member)
            && session.places.contains_key(&partition)
        {
            session.remove(&partition);
            session.add(partition);
        }
    }

    /// Ends a session at its member's request, and gives its records their attempt back.
    pub fn close(&self, member: &ShareMember) {
        self.end(&mut self.table.lock(), member, ShareInput::MemberClosed);
    }

    /// The members whose sessions end with a connection.
    pub fn members_on(&self, connection: u64) -> Vec<ShareMember> {
        let table = self.table.lock();
        let found = table.sessions.iter().filter(|(_, it)| it.connection == connection);
        found.map(|(member, _)| member.clone()).collect()
    }

    /// How long the members on a connection may work without a request.
    pub fn longest_lock(&self, connection: u64) -> Duration {
        let lock = |it: ShareMember| self.partitions.context().settings(&it.group).lock_duration;
        self.members_on(connection).into_iter().map(lock).max().unwrap_or_default()
    }

    /// Ends the session of a closed connection, unless the member has come back on another one.
    pub fn disconnected(&self, member: &ShareMember, connection: u64, is_orderly: bool) {
        let mut table = self.table.lock();
        if table.sessions.get(member).is_some_and(|it| it.connection == connection) {
            let input = if is_orderly { ShareInput::MemberClosed } else { ShareInput::MemberLeft };
            self.end(&mut table, member, input);
        }
    }

    /// The table stays locked, so that the member opens no new session meanwhile.
    fn end(&self, table: &mut SessionTable, member: &ShareMember, input: fn(Text) -> ShareInput) {
        if let Some(_session) = table.remove(member) {
            self.partitions.step_all(&member.group, &input(member.id.clone()));
        }
    }
}

impl ShareSession {
    fn new(connection: u64, hold: GroupHold) -> Self {
        Self {
            next_epoch: FIRST_EPOCH,
            order: BTreeMap::new(),
            places: BTreeMap::new(),
            next_place: 0,
            connection,
            _hold: hold,
        }
    }

    /// Adds a partition and returns whether it is new to the session.
    fn add(&mut self, partition: TopicIdPartition) -> bool {
        if self.places.contains_key(&partition) {
            return false;
        }
        self.order.insert(self.next_place, partition);
        self.places.insert(partition, self.next_place);
        self.next_place += 1;
        true
    }

    fn remove(&mut self, partition: &TopicIdPartition) {
        if let Some(place) = self.places.remove(partition) {
            assert_eq!(
                self.order.remove(&place),
                Some(*partition),
                "the order has another partition"
            );
        }
    }
}

impl SessionTable {
    fn remove(&mut self, member: &ShareMember) -> Option<ShareSession> {
        let removed = self.sessions.remove(member);
        self.partitions -= removed.as_ref().map_or(0, |it| it.places.len() + member.weight());
        assert!(self.partitions == 0 || !self.sessions.is_empty(), "partitions without a session");
        removed
    }

    fn of_group(&self, group: &Text) -> impl Iterator<Item = &ShareMember> {
        let first = ShareMember { group: group.clone(), id: Text::default() };
        let members = self.sessions.range(first..).map(|(member, _)| member);
        members.take_while(move |member| member.group == *group)
    }
}
