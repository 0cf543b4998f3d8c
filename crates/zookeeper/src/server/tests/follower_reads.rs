//! A follower's responses, compared with those of the leader.

use std::time::Duration;

use bytes::BytesMut;

use super::super::state::Server;
use super::examples::{client_at, now, settings};
use crate::acl::digest_id;
use crate::follower::FollowerReads;
use crate::log::{FOLLOWER_LEASE_MS, Recovered, Replay};
use crate::wire::{Acl, ConnectRequest, Create, CreateMode, Request};

const RELAYED: u64 = 1;
const OTHER: u64 = 2;
const READ: Request<'_> = Request::GetData { path: "/a", watch: false };

/// A leader with the node `/a`, and a follower that relays one of its two connections.
struct Pair {
    server: Server,
    replay: Replay,
    reads: FollowerReads,
    /// Records that the follower has not replayed.
    unreplayed: Vec<bytes::Bytes>,
    offset: i64,
    now_ms: u64,
}

impl Pair {
    fn new() -> Self {
        let client = client_at("10.0.0.1:5");
        let mut pair = Self {
            server: Server::new(Recovered::default(), 0, settings(), now(0)),
            replay: Replay::default(),
            reads: FollowerReads::new(&client),
            unreplayed: Vec::new(),
            offset: 0,
            now_ms: 0,
        };
        for connection in [RELAYED, OTHER] {
            let (mut out, password) = (BytesMut::new(), &[0; 16][..]);
            let (last_zxid_seen, session_id, read_only) = (0, 0, None);
            ConnectRequest { last_zxid_seen, timeout_ms: 1, session_id, password, read_only }
                .encode(&mut out);
            pair.server.open(connection, client.clone(), [1; 16]);
            pair.send(connection, out);
            pair.commit();
        }
        pair.call(OTHER, &create("/a"));
        pair
    }

    fn send(&mut self, connection: u64, frames: BytesMut) {
        if connection == RELAYED {
            self.reads.note_requests(&frames);
            self.server.receive_relayed(connection, frames.freeze(), now(self.now_ms));
        } else {
            self.server.receive(connection, frames.freeze(), now(self.now_ms));
        }
    }

    /// Commits everything, and returns the output of the relayed connection.
    fn commit(&mut self) -> BytesMut {
        while let Some(round) = self.server.take_round(now(self.now_ms)) {
            self.unreplayed.extend(round.records);
            self.server.commit_round(now(self.now_ms));
        }
        let mut frames = BytesMut::new();
        while let Some(output) = self.server.next_output() {
            if output.connection == RELAYED {
                let sent_at = (output.completed_bytes > 0).then(|| self.now());
                self.reads.note_responses(&output.frames, sent_at);
                frames.extend_from_slice(&output.frames);
            }
        }
        frames
    }

    fn catch_up(&mut self) {
        for record in self.unreplayed.drain(..) {
            self.replay.apply(self.offset, &record).unwrap();
            self.offset += 1;
        }
    }

    fn call(&mut self, connection: u64, request: &Request<'_>) -> BytesMut {
        self.send(connection, encode(std::slice::from_ref(request)));
        let frames = self.commit();
        self.catch_up();
        frames
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.now_ms)
    }

    /// Returns the follower's response, if it has one.
    fn read(&self, request: &Request<'_>) -> Option<BytesMut> {
        let (frames, mut out) = (encode(std::slice::from_ref(request)), BytesMut::new());
        let may_serve = self.reads.may_serve(&frames, self.now());
        (may_serve && self.reads.serve(&self.replay, &frames, &mut out).0 == 1).then_some(out)
    }
}

fn encode(requests: &[Request<'_>]) -> BytesMut {
    let mut out = BytesMut::new();
    requests.iter().for_each(|request| request.encode(7, &mut out));
    out
}

fn create(path: &str) -> Request<'_> {
    Request::Create(Create::new(path, b"data", CreateMode::Persistent))
}

fn set_acl<'a>(scheme: &'a str, id: &'a str) -> Request<'a> {
    let acl = vec![Acl { permissions: Acl::READ | Acl::ADMIN, scheme, id }];
    Request::SetAcl { path: "/a", acl, version: -1 }
}

#[test]
fn a_follower_responds_as_the_leader_does_until_its_lease_ends() {
    let mut pair = Pair::new();
    assert_eq!(pair.read(&READ), None, "a handshake grants no lease");
    pair.call(OTHER, &create("/a/b"));
    for path in ["/", "/a", "/a/b", "/missing", ""] {
        for request in [
            Request::Exists { path, watch: false },
            Request::GetData { path, watch: false },
            Request::GetChildren { path, watch: false },
            Request::GetChildren2 { path, watch: false },
        ] {
            let expected = pair.call(RELAYED, &request);
            assert_eq!(pair.read(&request), Some(expected), "{request:?}");
        }
    }
    pair.now_ms = FOLLOWER_LEASE_MS - 1;
    assert!(pair.read(&READ).is_some());
    pair.now_ms += 1;
    assert_eq!(pair.read(&READ), None);
}

#[test]
fn only_the_reads_before_any_other_request_are_served() {
    let mut pair = Pair::new();
    pair.call(RELAYED, &Request::Ping);
    let watch = Request::GetData { path: "/a", watch: true };
    for other in [watch, Request::Sync { path: "/" }, Request::Ping, create("/b")] {
        let frames = encode(&[READ, other, READ]);
        let served = pair.reads.serve(&pair.replay, &frames, &mut BytesMut::new());
        assert_eq!(served, (1, encode(&[READ]).len()));
    }
}

/// The change may be uncommitted, and its watch event may be on its way.
#[test]
fn a_node_that_changed_after_the_latest_response_is_read_from_the_leader() {
    for change in [
        Request::SetData { path: "/a", data: None, version: -1 },
        Request::Delete { path: "/a", version: -1 },
        create("/a/b"),
        set_acl("world", "anyone"),
    ] {
        let mut pair = Pair::new();
        pair.call(RELAYED, &Request::Ping);
        pair.call(OTHER, &create("/unrelated"));
        assert!(pair.read(&READ).is_some());
        pair.call(OTHER, &change);
        assert_eq!(pair.read(&READ), None, "{change:?}");
        let expected = pair.call(RELAYED, &READ);
        assert_eq!(pair.read(&READ), Some(expected));
    }
}

#[test]
fn a_deletion_that_a_snapshot_hides_from_the_follower_is_read_from_the_leader() {
    let mut pair = Pair::new();
    pair.call(OTHER, &create("/b"));
    pair.call(RELAYED, &Request::Ping);
    pair.call(OTHER, &Request::Delete { path: "/a", version: -1 });
    let write = [Request::SetData { path: "/b", data: Some(&[0; 512]), version: -1 }];
    pair.unreplayed = loop {
        pair.send(OTHER, encode(&write));
        let round = pair.server.take_round(now(0)).unwrap();
        pair.server.commit_round(now(0));
        pair.offset += 1;
        if round.starts_snapshot {
            break round.records;
        }
    };
    pair.catch_up();
    assert_eq!(pair.read(&READ), None);
    let expected = pair.call(RELAYED, &READ);
    assert_eq!(pair.read(&READ), Some(expected));
}

#[test]
fn a_follower_that_lacks_a_write_or_an_event_of_the_session_does_not_respond() {
    for writer in [RELAYED, OTHER] {
        let mut pair = Pair::new();
        pair.call(RELAYED, &Request::Exists { path: "/a", watch: true });
        pair.send(writer, encode(&[Request::SetData { path: "/a", data: None, version: -1 }]));
        pair.commit();
        assert_eq!(pair.read(&READ), None);
        pair.catch_up();
        assert!(pair.read(&READ).is_some());
    }
}

#[test]
fn a_follower_applies_acls_with_the_identities_of_the_connection() {
    let mut pair = Pair::new();
    pair.call(OTHER, &set_acl("digest", &digest_id(b"user:secret")));
    pair.call(RELAYED, &Request::Ping);
    assert_eq!(pair.read(&READ), None);
    pair.call(RELAYED, &Request::Auth { scheme: "digest", credential: b"user:secret" });
    assert!(pair.read(&READ).is_some());
}

#[test]
fn a_relayed_session_lasts_its_timeout_beyond_the_lease() {
    let mut pair = Pair::new();
    pair.call(RELAYED, &Request::Ping);
    for (until_ms, sessions) in [(4000 + FOLLOWER_LEASE_MS, 1), (4050 + FOLLOWER_LEASE_MS, 0)] {
        while pair.now_ms < until_ms {
            pair.now_ms += 50;
            pair.server.tick(now(pair.now_ms));
            pair.commit();
        }
        assert_eq!(pair.server.counters().sessions, sessions);
    }
}
