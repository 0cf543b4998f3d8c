//! The state of a leader, and the types that its driver passes in.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use crate::acl::Identities;
use crate::log::{Entry, FOLLOWER_LEASE_MS, Journal, LEASE_MS, Recovered};
use crate::outboxes::Outboxes;
use crate::sessions::Sessions;
use crate::tree::Tree;
use crate::watches::Watches;
use crate::wire::{ErrorCode, PASSWORD_BYTES, Response, ResponseHeader};
use crate::zxids::Zxids;

/// The time of an input. The driver must read its clocks after the input has arrived.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// A monotonic clock, for the lease and for sessions.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch, for stats, TTLs and a leader's first zxid.
    pub wall_ms: i64,
}

#[derive(Clone)]
pub struct ServerSettings {
    /// The shortest session timeout; shorter requests are raised to it.
    pub min_session_timeout_ms: i32,
    /// The longest session timeout. The shortest one takes precedence.
    pub max_session_timeout_ms: i32,
    /// The [digest id](crate::digest_id) of the user whom no ACL restricts.
    pub super_digest: Option<String>,
    /// How often empty containers and expired TTL nodes are deleted.
    pub container_check_interval_ms: u64,
    pub max_tree_bytes: usize,
    pub max_watch_bytes: usize,
    /// The limit on the unsent bytes of all connections.
    pub max_backlog_bytes: usize,
    /// A snapshot starts when the log exceeds twice the size of one by this much.
    pub snapshot_threshold_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its address, which `ip` ACLs match.
    pub address: SocketAddr,
    /// The subject of its verified certificate, which `x509` ACLs match.
    pub subject: Option<String>,
}

pub(super) struct Connection {
    pub address: SocketAddr,
    pub identities: Arc<Identities>,
    /// The password for a session that this connection opens.
    pub new_password: [u8; PASSWORD_BYTES],
    /// `None` before the first frame.
    pub session: Option<i64>,
    /// Frames that wait until the client has read earlier responses.
    pub input: VecDeque<Bytes>,
    /// Whether its input waits for a turn in `Server::yielded`.
    pub has_yielded: bool,
}

pub(super) struct Caller {
    pub connection: u64,
    pub session: i64,
    pub identities: Arc<Identities>,
    pub xid: i32,
    /// The size of the request's frame, with its length.
    pub frame_bytes: usize,
}

impl Caller {
    /// Queues a response with this zxid until this round is committed.
    pub fn respond(
        &self,
        outboxes: &mut Outboxes,
        (round, zxid): (u64, i64),
        result: Result<Response<'_>, ErrorCode>,
    ) {
        outboxes.push(self.connection, round, self.frame_bytes, |out| match result {
            Ok(response) => response.encode(self.xid, zxid, out),
            Err(error) => ResponseHeader { xid: self.xid, zxid, error: Some(error) }.encode(out),
        });
    }
}

pub(super) enum SnapshotProgress {
    Idle,
    /// The nodes up to this path are written.
    After(Arc<str>),
}

/// A deliberate defect, with which the simulation's tests show that they can fail.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlantedBug {
    ReadsWithoutLease,
    SyncWithoutRound,
    ReadsUncommitted,
    SessionClockNeverStops,
    EventsAfterResponse,
    MissedEventsNotReplayed,
}

/// Whether a [`PlantedBug`] is active. Outside of tests it is the constant `false`.
macro_rules! is_planted {
    ($server:expr, $bug:ident) => {{
        #[cfg(test)]
        let is_planted = $server.planted_bug == Some(super::state::PlantedBug::$bug);
        #[cfg(not(test))]
        let is_planted = false;
        is_planted
    }};
}
pub(super) use is_planted;

/// The ZooKeeper service on the leader of its log, for one uninterrupted leadership.
///
/// Writes change the tree at once, and everything that reveals them is held until they are
/// committed. After each call, the driver sends what [`Server::next_output`] returns, and appends
/// what [`Server::take_round`] returns. If a round cannot be committed, the driver must drop the
/// server and close all its connections.
pub struct Server {
    pub(super) settings: ServerSettings,
    pub(super) now: Now,
    pub(super) tree: Tree,
    pub(super) sessions: Sessions,
    pub(super) zxids: Zxids,
    /// The latest change that a node's stat does not reveal: of an ACL, or by an import.
    pub(super) untracked_zxid: i64,
    pub(super) journal: Journal,
    pub(super) snapshot: SnapshotProgress,
    pub(super) container_check_at_ms: u64,
    pub(super) connections: BTreeMap<u64, Connection>,
    /// The connections whose latest request was costly. Each commit lets one of them continue.
    pub(super) yielded: VecDeque<u64>,
    pub(super) watches: Watches,
    pub(super) outboxes: Outboxes,
    pub(super) write_count: u64,
    pub(super) expired_session_count: u64,
    #[cfg(test)]
    pub(super) planted_bug: Option<PlantedBug>,
}

impl Server {
    /// Starts to lead in the partition's `leader_epoch`, with the state of the whole log.
    pub fn new(
        recovered: Recovered,
        leader_epoch: i32,
        settings: ServerSettings,
        now: Now,
    ) -> Self {
        let Recovered { tree, sessions: stored, mut zxids, log_bytes } = recovered;
        let mut sessions = Sessions::default();
        let grace_ms = LEASE_MS + FOLLOWER_LEASE_MS;
        stored.into_iter().for_each(|(id, terms)| sessions.insert(id, terms, None, grace_ms));
        let mut journal = Journal::new(log_bytes);
        zxids.begin_epoch(leader_epoch, now.wall_ms);
        let epoch = Entry::Epoch { leader_epoch, gaps: zxids.gaps.clone() };
        epoch.write(journal.begin_operation(zxids.latest));
        Self {
            now,
            tree,
            sessions,
            zxids,
            untracked_zxid: 0,
            journal,
            snapshot: SnapshotProgress::Idle,
            container_check_at_ms: now.monotonic_ms + settings.container_check_interval_ms,
            connections: BTreeMap::new(),
            yielded: VecDeque::new(),
            watches: Watches::new(settings.max_watch_bytes),
            outboxes: Outboxes::default(),
            write_count: 0,
            expired_session_count: 0,
            #[cfg(test)]
            planted_bug: None,
            settings,
        }
    }

    pub(super) fn set_time(&mut self, now: Now) {
        self.now = Now { monotonic_ms: now.monotonic_ms.max(self.now.monotonic_ms), ..now };
        self.sessions.advance(self.now.monotonic_ms);
    }

    /// Checks the invariants. It visits the whole tree, so it is for tests and simulations.
    pub fn check_invariants(&self) {
        self.tree.check_invariants(self.zxids.latest);
        self.sessions.check_invariants();
        self.watches.check_invariants(|id| self.connections.contains_key(&id));
        self.outboxes.check_invariants(self.journal.latest_round());
        assert!(self.journal.committed_zxid <= self.zxids.latest, "the zxid has decreased");
        for owner in self.tree.owners() {
            assert!(self.sessions.get(owner).is_some(), "an ephemeral node outlives its session");
        }
        for (id, session) in self.sessions.iter() {
            let Some(connection) = session.connection else { continue };
            let served = self.connections.get(&connection).and_then(|it| it.session);
            assert_eq!(served, Some(id), "a session's connection does not serve it");
        }
        for (id, connection) in &self.connections {
            assert_eq!(connection.has_yielded, self.yielded.contains(id), "a turn is lost");
            let Some(session) = connection.session else { continue };
            let attached = self.sessions.get(session).and_then(|it| it.connection);
            assert_eq!(attached, Some(*id), "a connection's session has ended or moved");
        }
        let will_commit = self.journal.is_wanted() || self.journal.is_in_flight();
        assert!(will_commit || self.yielded.is_empty(), "no commit will resume a connection");
    }
}
