use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use super::super::state::{Client, Now, Server, ServerSettings};
use crate::acl::digest_id;
use crate::log::{Recovered, Replay, ReplayError, TreeBackup};
use crate::transaction::MAX_EPHEMERAL_BYTES;
use crate::wire::{
    Acl, ConnectRequest, ConnectResponse, Create, CreateMode, EVENT_XID, ErrorCode, EventType,
    MultiResult, Opcode, Request, Response, ResponseHeader, SetWatches, Stat, WatchEvent,
    split_frame,
};

pub fn settings() -> ServerSettings {
    ServerSettings {
        min_session_timeout_ms: 4000,
        max_session_timeout_ms: 40_000,
        super_digest: Some(digest_id(b"super:test")),
        container_check_interval_ms: 1000,
        max_tree_bytes: 64 << 20,
        max_watch_bytes: 1 << 20,
        max_backlog_bytes: 256 << 20,
        snapshot_threshold_bytes: 4096,
    }
}

pub fn now(millis: u64) -> Now {
    Now { monotonic_ms: millis, wall_ms: 1_000_000 + millis as i64 }
}

pub fn client_at(address: &str) -> Client {
    Client { address: address.parse().unwrap(), subject: None }
}

/// A server whose rounds commit at once.
struct Fixture {
    server: Server,
    log: Vec<Bytes>,
    now_ms: u64,
    received: BTreeMap<u64, BytesMut>,
    closed: Vec<u64>,
    events: Vec<(u64, EventType, String)>,
    frame: BytesMut,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.server.check_invariants();
        }
    }
}

impl Fixture {
    /// Starts a server with sessions on the connections 1 and 2.
    fn new(settings: ServerSettings) -> Self {
        let mut fixture = Self {
            server: Server::new(Recovered::default(), 0, settings, now(0)),
            log: Vec::new(),
            now_ms: 0,
            received: BTreeMap::new(),
            closed: Vec::new(),
            events: Vec::new(),
            frame: BytesMut::new(),
        };
        fixture.connect(1, None, 0);
        fixture.connect(2, None, 0);
        fixture
    }

    fn replay(&self, offsets: impl Iterator<Item = usize>) -> Result<Recovered, ReplayError> {
        let mut replay = Replay::default();
        for offset in offsets {
            replay.apply(offset as i64, &self.log[offset])?;
        }
        replay.finish(self.log.len() as i64)
    }

    fn fail_over(&mut self, epoch: i32) {
        let recovered = self.replay(0..self.log.len()).unwrap();
        self.server = Server::new(recovered, epoch, settings(), now(self.now_ms));
    }

    fn settle(&mut self) {
        while let Some(round) = self.server.take_round(now(self.now_ms)) {
            self.log.extend(round.records);
            self.server.commit_round(now(self.now_ms));
        }
        while let Some(output) = self.server.next_output() {
            self.closed.extend(output.is_last.then_some(output.connection));
            self.received.entry(output.connection).or_default().extend_from_slice(&output.frames);
        }
    }

    fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 100 {
            self.now_ms += 100;
            self.server.tick(now(self.now_ms));
            self.settle();
        }
    }

    fn connect(
        &mut self,
        connection: u64,
        session: Option<ConnectResponse>,
        last_zxid_seen: i64,
    ) -> Option<ConnectResponse> {
        self.server.open(connection, client_at("10.0.0.1:5"), [connection as u8; 16]);
        let (session_id, password) =
            session.map_or((0, [0; 16]), |it| (it.session_id, it.password));
        let (mut out, password) = (BytesMut::new(), &password[..]);
        ConnectRequest { last_zxid_seen, timeout_ms: 1, session_id, password, read_only: None }
            .encode(&mut out);
        self.server.receive(connection, out.freeze(), now(self.now_ms));
        self.settle();
        let frame = split_frame(self.received.get_mut(&connection)?, usize::MAX).unwrap()?;
        Some(ConnectResponse::decode(&frame).unwrap())
    }

    fn send(&mut self, connection: u64, request: &Request<'_>) {
        let mut out = BytesMut::new();
        request.encode(1, &mut out);
        self.server.receive(connection, out.freeze(), now(self.now_ms));
    }

    fn call(&mut self, connection: u64, request: Request<'_>) -> Result<Response<'_>, ErrorCode> {
        self.send(connection, &request);
        self.settle();
        self.frame.clear();
        for (connection, received) in &mut self.received {
            while let Some(frame) = split_frame(received, usize::MAX).unwrap() {
                self.server.report_sent(*connection, frame.len(), now(self.now_ms));
                let (header, body) = ResponseHeader::decode(&frame).unwrap();
                if header.xid == EVENT_XID {
                    let WatchEvent { event_type, path } = WatchEvent::decode(body).unwrap();
                    self.events.push((*connection, event_type, path.to_owned()));
                } else {
                    self.frame = frame;
                }
            }
        }
        let (header, body) = ResponseHeader::decode(&self.frame).expect("a response");
        header.error.map_or_else(|| Ok(Response::decode(request.opcode(), body).unwrap()), Err)
    }

    fn create(
        &mut self,
        connection: u64,
        path: &str,
        mode: CreateMode,
    ) -> Result<String, ErrorCode> {
        match self.call(connection, create(path, mode))? {
            Response::Created(path, _) => Ok(path.to_owned()),
            other => panic!("{other:?}"),
        }
    }

    fn stat(&self, path: &str) -> Option<Stat> {
        self.server.tree.node(path).map(|node| node.stat())
    }
}

fn create(path: &str, mode: CreateMode) -> Request<'_> {
    Request::Create(Create { ttl_ms: 2500, ..Create::new(path, b"data", mode) })
}

fn delete(path: &str) -> Request<'_> {
    Request::Delete { path, version: -1 }
}

#[test]
fn sequence_numbers_count_creations_and_cversion_also_deletions() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/q", CreateMode::Persistent).unwrap();
    fixture.create(1, "/q/plain", CreateMode::Persistent).unwrap();
    fixture.call(1, delete("/q/plain")).unwrap();
    fixture.fail_over(1);
    fixture.connect(3, None, 0);
    assert_eq!(
        fixture.create(3, "/q/", CreateMode::PersistentSequential).unwrap(),
        "/q/0000000001"
    );
    let stat = fixture.stat("/q").unwrap();
    assert_eq!((stat.cversion, stat.num_children), (3, 1));
}

#[test]
fn a_failed_multi_changes_nothing_and_fires_no_watch() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Ephemeral).unwrap();
    fixture.call(2, Request::AddWatch { path: "/", recursive: true }).unwrap();
    let before = fixture.replay(0..fixture.log.len()).unwrap();
    let operations = vec![
        Request::SetData { path: "/a", data: None, version: 0 },
        delete("/a"),
        create("/a", CreateMode::Container),
        create("/a/b", CreateMode::Persistent),
        delete("/a"),
        delete("/a/b"),
    ];
    let mut results = vec![MultiResult::RolledBack; 4];
    results.extend([ErrorCode::NotEmpty, ErrorCode::RuntimeInconsistency].map(MultiResult::Failed));
    assert_eq!(fixture.call(1, Request::Multi(operations)), Ok(Response::Multi(results)));
    assert_eq!(fixture.server.tree, before.tree);
    assert_eq!(fixture.replay(0..fixture.log.len()).unwrap().tree, before.tree);
    assert_eq!(fixture.events, []);
}

#[test]
fn a_connection_gets_one_event_however_many_watches_match() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    for request in [
        Request::GetData { path: "/a", watch: true },
        Request::GetChildren { path: "/a", watch: true },
        Request::GetChildren { path: "/", watch: true },
        Request::AddWatch { path: "/", recursive: true },
    ] {
        fixture.call(2, request).unwrap();
    }
    fixture.call(1, delete("/a")).unwrap();
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    let expected =
        [(EventType::Deleted, "/a"), (EventType::ChildrenChanged, "/"), (EventType::Created, "/a")];
    assert_eq!(fixture.events, expected.map(|(event, path)| (2, event, path.to_owned())));
    fixture.server.close(2);
    assert_eq!(fixture.server.counters().watches, 0);
}

#[test]
fn a_node_without_read_permission_reveals_neither_data_nor_events() {
    let mut fixture = Fixture::new(settings());
    fixture.call(2, Request::AddWatch { path: "/", recursive: true }).unwrap();
    fixture.call(1, Request::Auth { scheme: "digest", credential: b"alice:secret" }).unwrap();
    let acl = vec![Acl { permissions: Acl::ALL, scheme: "auth", id: "" }];
    let private = Create { acl, ..Create::new("/private", b"x", CreateMode::Persistent) };
    fixture.call(1, Request::Create(private)).unwrap();
    let read = Request::GetData { path: "/private", watch: false };
    assert_eq!(fixture.call(2, read.clone()), Err(ErrorCode::NoAuth));
    assert_eq!(fixture.events, []);
    fixture.call(2, Request::Auth { scheme: "digest", credential: b"super:test" }).unwrap();
    assert!(fixture.call(2, read).is_ok());
}

#[test]
fn watches_that_are_restored_before_authentication_report_their_missed_events() {
    let mut fixture = Fixture::new(settings());
    let acl = vec![Acl { permissions: Acl::ALL, scheme: "digest", id: "alice:hash" }];
    let private = Create { acl, ..Create::new("/a", b"x", CreateMode::Persistent) };
    fixture.call(1, Request::Create(private)).unwrap();
    let (data, exist, children) = (vec!["/a"], vec!["/a"], vec!["/a"]);
    let watches = SetWatches { data, exist, children, ..SetWatches::default() };
    fixture.call(2, Request::SetWatches(watches)).unwrap();
    let expected = [EventType::DataChanged, EventType::Created, EventType::ChildrenChanged];
    assert_eq!(fixture.events, expected.map(|event| (2, event, "/a".to_owned())));
}

#[test]
fn a_world_entry_grants_its_permissions_to_another_client() {
    let mut fixture = Fixture::new(settings());
    let acl = vec![Acl { permissions: Acl::READ, ..Acl::OPEN }];
    let public = Create { acl, ..Create::new("/a", b"x", CreateMode::Persistent) };
    fixture.call(1, Request::Create(public)).unwrap();
    assert!(fixture.call(2, Request::GetData { path: "/a", watch: false }).is_ok());
    let write = Request::SetData { path: "/a", data: None, version: -1 };
    assert_eq!(fixture.call(2, write), Err(ErrorCode::NoAuth));
}

#[test]
fn the_container_flag_needs_its_opcode_except_in_a_multi() {
    let mut fixture = Fixture::new(settings());
    let flagged = |path, opcode| {
        Request::Create(Create { opcode, ..Create::new(path, b"", CreateMode::Container) })
    };
    fixture.call(1, flagged("/a", Opcode::Create)).unwrap();
    fixture.call(1, flagged("/b", Opcode::Create2)).unwrap();
    let operations = vec![flagged("/c", Opcode::Create), flagged("/d", Opcode::CreateTtl)];
    fixture.call(1, Request::Multi(operations)).unwrap();
    let paths = ["/a", "/b", "/c", "/d"];
    for child in paths.map(|path| format!("{path}/child")) {
        fixture.create(1, &child, CreateMode::Persistent).unwrap();
        fixture.call(1, delete(&child)).unwrap();
    }
    fixture.pass(1000);
    assert_eq!(paths.map(|path| fixture.stat(path).is_some()), [true, true, false, false]);
}

#[test]
fn malformed_requests_fail_with_zookeepers_errors() {
    let mut fixture = Fixture::new(settings());
    let exists = Request::Exists { path: "/a\0", watch: true };
    assert_eq!(fixture.call(1, exists), Err(ErrorCode::BadArguments));
    for flags in [CreateMode::Ttl as i32, 7] {
        let create =
            Request::Create(Create { flags, ..Create::new("/a", b"", CreateMode::Persistent) });
        assert_eq!(fixture.call(1, create.clone()), Err(ErrorCode::BadArguments));
        assert_eq!(fixture.call(1, Request::Multi(vec![create])), Err(ErrorCode::Marshalling));
    }
}

#[test]
fn versions_skip_the_one_that_matches_all() {
    let mut fixture = Fixture::new(settings());
    fixture.call(1, Request::Auth { scheme: "digest", credential: b"super:test" }).unwrap();
    let stat = Stat { version: -2, aversion: -2, ..Stat::default() };
    for request in [
        Request::Import { path: "/a", data: None, acl: vec![Acl::OPEN], stat },
        Request::SetData { path: "/a", data: None, version: -2 },
        Request::SetAcl { path: "/a", acl: vec![Acl::OPEN], version: -2 },
    ] {
        fixture.call(1, request).unwrap();
    }
    let stat = fixture.stat("/a").unwrap();
    assert_eq!((stat.version, stat.aversion), (0, 0));
}

#[test]
fn a_silent_session_expires_with_its_nodes_and_a_pinging_one_does_not() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/one", CreateMode::Ephemeral).unwrap();
    fixture.create(2, "/two", CreateMode::Ephemeral).unwrap();
    fixture.pass(3900);
    fixture.call(1, Request::Ping).unwrap();
    assert!(fixture.stat("/two").is_some());
    fixture.pass(300);
    assert!(fixture.stat("/one").is_some() && fixture.stat("/two").is_none());
    assert_eq!(fixture.closed, [2]);
}

#[test]
fn only_the_right_password_takes_over_a_session() {
    let mut fixture = Fixture::new(settings());
    let session = fixture.connect(3, None, 0).unwrap();
    let guessed = ConnectResponse { password: [9; 16], ..session };
    assert!(fixture.connect(4, Some(guessed), 0).unwrap().is_expired());
    assert_eq!(fixture.closed, [4]);
    assert!(fixture.connect(5, Some(session), 0) == Some(session));
    assert_eq!(fixture.closed, [4, 3]);
}

#[test]
fn a_client_that_has_seen_a_later_zxid_gets_no_response() {
    let mut fixture = Fixture::new(settings());
    assert!(fixture.connect(3, None, i64::MAX).is_none());
    assert_eq!(fixture.closed, [3]);
}

#[test]
fn a_client_that_has_seen_lost_writes_loses_its_session() {
    let mut fixture = Fixture::new(settings());
    let session = fixture.connect(3, None, 0);
    let kept = fixture.log.len();
    fixture.fail_over(1);
    fixture.connect(4, session, 0);
    fixture.create(4, "/lock", CreateMode::Ephemeral).unwrap();
    let token = fixture.stat("/lock").unwrap().czxid;
    fixture.log.truncate(kept);
    fixture.fail_over(2);
    assert!(fixture.connect(5, session, token).unwrap().is_expired());
    assert!(fixture.server.counters().zxid > token);
}

#[test]
fn containers_and_ttl_nodes_are_deleted_once_they_are_unused() {
    let mut fixture = Fixture::new(settings());
    for path in ["/used", "/fresh"] {
        fixture.create(1, path, CreateMode::Container).unwrap();
    }
    fixture.create(1, "/used/ttl", CreateMode::Ttl).unwrap();
    fixture.pass(2400);
    assert!(fixture.stat("/used/ttl").is_some());
    fixture.pass(2000);
    assert!(fixture.stat("/used").is_none() && fixture.stat("/fresh").is_some());
}

#[test]
fn limits_reject_growth_and_allow_cleanup() {
    let limits = ServerSettings { max_tree_bytes: 1200, max_watch_bytes: 200, ..settings() };
    let mut fixture = Fixture::new(limits);
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    assert_eq!(fixture.create(1, "/b", CreateMode::Persistent), Err(ErrorCode::QuotaExceeded));
    fixture.call(1, Request::Exists { path: "/a", watch: true }).unwrap();
    let second = Request::Exists { path: "/", watch: true };
    assert_eq!(fixture.call(1, second.clone()), Err(ErrorCode::QuotaExceeded));
    fixture.call(1, delete("/a")).unwrap();
    fixture.create(1, "/b", CreateMode::Persistent).unwrap();
    fixture.call(1, second).unwrap();
}

#[test]
fn a_session_cannot_own_more_nodes_than_its_end_can_delete() {
    let mut fixture = Fixture::new(settings());
    let prefix = format!("/{}", "n".repeat(4096 - 32 - 11));
    for _ in 0..MAX_EPHEMERAL_BYTES / 4096 {
        fixture.create(1, &prefix, CreateMode::EphemeralSequential).unwrap();
    }
    assert_eq!(fixture.create(1, "/e", CreateMode::Ephemeral), Err(ErrorCode::QuotaExceeded));
    fixture.call(1, Request::CloseSession).unwrap();
    assert_eq!(fixture.server.counters().ephemeral_nodes, 0);
}

#[test]
fn requests_wait_while_their_client_does_not_read() {
    let mut fixture = Fixture::new(settings());
    let data = vec![0; 600_000];
    fixture.call(1, Request::Create(Create::new("/a", &data, CreateMode::Persistent))).unwrap();
    for _ in 0..100 {
        fixture.send(2, &Request::GetData { path: "/a", watch: false });
    }
    fixture.settle();
    let sent = fixture.received[&2].len();
    assert_eq!(sent / data.len(), 2);
    fixture.server.report_sent(2, sent, now(0));
    fixture.settle();
    assert_eq!(fixture.received[&2].len(), 2 * sent);
}

#[test]
fn a_read_does_not_wait_for_writes_to_other_nodes() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    fixture.create(1, "/b", CreateMode::Persistent).unwrap();
    fixture.send(1, &Request::SetData { path: "/a", data: None, version: -1 });
    fixture.send(2, &Request::GetData { path: "/b", watch: false });
    assert_eq!(fixture.server.next_output().unwrap().connection, 2);
    fixture.send(2, &Request::GetData { path: "/a", watch: false });
    assert_eq!(fixture.server.next_output(), None);
}

#[test]
fn pipelined_counts_of_a_large_subtree_take_one_round_each() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    let children = vec![create("/a/", CreateMode::PersistentSequential); 1000];
    fixture.call(1, Request::Multi(children)).unwrap();
    for connection in [1, 1, 1, 2, 2] {
        fixture.send(connection, &Request::GetAllChildrenNumber { path: "/a" });
    }
    let first = fixture.server.next_output().unwrap();
    let response_bytes = 4 + 16 + 4;
    assert_eq!((first.connection, first.frames.len()), (1, response_bytes));
    fixture.settle();
    let sent = [1, 2].map(|connection| fixture.received[&connection].len());
    assert_eq!(sent, [2 * response_bytes; 2]);
}

#[test]
fn ephemeral_nodes_are_listed_by_a_prefix_of_their_text() {
    let mut fixture = Fixture::new(settings());
    for path in ["/a", "/b", "/bb", "/c"] {
        fixture.create(1, path, CreateMode::Ephemeral).unwrap();
    }
    let listed = fixture.call(1, Request::GetEphemerals { prefix: "/b" });
    assert_eq!(listed, Ok(Response::Names(vec!["/b", "/bb"])));
    let listed = fixture.call(1, Request::GetEphemerals { prefix: " " });
    assert_eq!(listed, Ok(Response::Names(vec!["/a", "/b", "/bb", "/c"])));
}

#[test]
fn a_replay_through_snapshots_yields_the_state_of_one_that_starts_at_the_last() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    for _ in 0..200 {
        let child = fixture.create(1, "/a/", CreateMode::EphemeralSequential).unwrap();
        fixture.call(1, delete(&child)).unwrap();
    }
    fixture.create(1, "/a/b", CreateMode::Persistent).unwrap();
    let end = fixture.log.len();
    let latest = (1..end).rev().find_map(|start| fixture.replay(start..end).ok()).unwrap();
    let whole = fixture.replay(0..end).unwrap();
    assert_eq!(whole.tree, fixture.server.tree);
    assert_eq!((&whole.tree, whole.log_bytes), (&latest.tree, latest.log_bytes));
}

#[test]
fn a_node_without_its_parent_is_rejected() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    fixture.log.pop();
    fixture.create(1, "/a/b", CreateMode::Persistent).unwrap();
    let orphan = ReplayError::Orphan("/a/b".to_owned());
    assert_eq!(fixture.replay(0..fixture.log.len()).err(), Some(orphan));
}

#[test]
fn an_import_keeps_the_stat_and_raises_the_zxid() {
    let mut fixture = Fixture::new(settings());
    let zxid = 77 << 32 | 5;
    let stat = Stat { czxid: zxid, mzxid: zxid, version: 9, cversion: 14, ..Stat::default() };
    let import = Request::Import { path: "/q", data: None, acl: vec![Acl::OPEN], stat };
    assert_eq!(fixture.call(1, import.clone()), Err(ErrorCode::NoAuth));
    fixture.call(1, Request::Auth { scheme: "digest", credential: b"super:test" }).unwrap();
    fixture.call(1, import).unwrap();
    assert_eq!(fixture.stat("/q"), Some(stat));
    assert_eq!(fixture.create(1, "/q/", CreateMode::EphemeralSequential).unwrap(), "/q/0000000007");
    assert!(fixture.stat("/q/0000000007").unwrap().czxid > 78 << 32);
}

#[test]
fn a_log_with_missing_or_unknown_records_is_rejected() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Persistent).unwrap();
    let missing = |offset| Some(ReplayError::MissingRecords(offset));
    assert_eq!(fixture.replay([0, 2].into_iter()).err(), missing(2));
    assert_eq!(fixture.replay(1..3).err(), missing(1));
    assert_eq!(fixture.replay(0..2).err(), missing(3));
    fixture.log[2] = Bytes::from_static(&[1]);
    assert!(matches!(fixture.replay(0..3), Err(ReplayError::Unreadable { offset: 2, .. })));
}

#[test]
fn a_restored_backup_has_no_sessions_and_repeats_no_zxid_without_a_clock() {
    let mut fixture = Fixture::new(settings());
    fixture.create(1, "/a", CreateMode::Container).unwrap();
    fixture.create(1, "/a/kept", CreateMode::Persistent).unwrap();
    fixture.create(1, "/a/lock", CreateMode::Ephemeral).unwrap();
    let mut replay = Replay::default();
    (0..).zip(&fixture.log).for_each(|(offset, value)| replay.apply(offset, value).unwrap());
    let (backup, kept) =
        (replay.backup(fixture.log.len() as i64).unwrap(), fixture.stat("/a/kept"));
    assert_eq!(backup.node_count, 6);
    fixture.fail_over(500);
    for restore_count in 1..=2 {
        let last_zxid = fixture.server.zxids.latest;
        let records = [TreeBackup::preamble(restore_count), backup.records.clone()].concat();
        // A restore that was interrupted appends everything again.
        fixture.log = [records.clone(), records].concat();
        fixture.fail_over(0);
        assert!(fixture.server.zxids.latest > last_zxid);
        assert_eq!((fixture.stat("/a/kept"), fixture.stat("/a/lock")), (kept, None));
        assert_eq!(fixture.stat("/a").unwrap().num_children, 1);
        assert_eq!(fixture.server.counters().sessions, 0);
    }
}
