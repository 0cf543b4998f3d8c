//! A client that behaves as Java's does, and checks everything that it receives.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use milena_seeds::Rng;

use crate::wire::{
    ConnectRequest, ConnectResponse, Create, CreateMode, EVENT_XID, ErrorCode, Request, Response,
    ResponseHeader, SetWatches, split_frame,
};

pub type Verdict = Result<(), &'static str>;

pub const STALE_AFTER_SYNC: &str = "a read after sync misses an acknowledged write";
pub const UNCOMMITTED_READ: &str = "a response reflects an uncommitted write";
pub const LIVE_SESSION_EXPIRED: &str = "the session of a live client has expired";
pub const CHANGE_BEFORE_EVENT: &str = "a client sees a change before its watch has fired";

/// A node whose version serves as a register that only grows.
pub const REGISTER: &str = "/register";
const LOCK: &str = "/lock";
const TIMEOUT_MS: u64 = 4000;
const CONNECT_TIMEOUT_MS: u64 = 700;
/// A few of these make a snapshot take several rounds.
static LARGE_DATA: [u8; 150_000] = [7; 150_000];

/// What all clients and the log have seen, in real time.
#[derive(Clone, Copy, Default)]
pub struct Observations {
    pub committed_version: i32,
    pub acknowledged_version: i32,
    fencing_token: i64,
}

#[derive(Clone, Copy)]
enum Purpose {
    Read { is_watching: bool, follows_sync: bool },
    CompareAndSet { expected: i32 },
    Lock,
    Close,
    Other,
}

struct PendingRequest {
    xid: i32,
    request: Request<'static>,
    purpose: Purpose,
    sent_at_ms: u64,
    observed_before: Observations,
}

#[derive(Default)]
pub struct ModelClient {
    is_reliable: bool,
    writes_large_data: bool,
    session: Option<ConnectResponse>,
    is_closing: bool,
    /// When it sent the latest request that got a response.
    confirmed_at_ms: u64,
    /// When it sent the connect request, until that has a response.
    connecting_since_ms: Option<u64>,
    heard_at_ms: u64,
    must_restore_watch: bool,
    last_zxid: i64,
    next_xid: i32,
    pending: VecDeque<PendingRequest>,
    known_version: i32,
    /// The register's version when the watch on it was set.
    watched_version: Option<i32>,
}

impl ModelClient {
    pub fn new(is_reliable: bool, writes_large_data: bool) -> Self {
        Self { is_reliable, writes_large_data, ..Self::default() }
    }

    /// Returns the session, while the client may rely on its locks.
    pub fn live_session(&self, now_ms: u64) -> Option<i64> {
        let is_live = !self.is_closing && now_ms < self.confirmed_at_ms + TIMEOUT_MS;
        self.session.filter(|_| is_live).map(|session| session.session_id)
    }

    pub fn has_timed_out(&self, now_ms: u64) -> bool {
        match self.connecting_since_ms {
            Some(since_ms) => now_ms > since_ms + CONNECT_TIMEOUT_MS,
            None => now_ms > self.heard_at_ms + TIMEOUT_MS * 2 / 3,
        }
    }

    pub fn connect(&mut self, now_ms: u64) -> Bytes {
        if self.is_closing {
            self.forget_session();
        }
        self.pending.clear();
        self.connecting_since_ms = Some(now_ms);
        self.must_restore_watch = self.watched_version.is_some();
        let (session_id, password) =
            self.session.map_or((0, [0; 16]), |it| (it.session_id, it.password));
        let mut out = BytesMut::new();
        ConnectRequest {
            last_zxid_seen: self.last_zxid,
            timeout_ms: TIMEOUT_MS as i32,
            session_id,
            password: &password,
            read_only: None,
        }
        .encode(&mut out);
        out.freeze()
    }

    fn forget_session(&mut self) {
        (self.session, self.watched_version, self.is_closing) = (None, None, false);
    }

    /// Returns the frames that the client sends now. It does not wait for earlier responses.
    pub fn act(&mut self, now_ms: u64, random: &mut Rng, observed: &Observations) -> Option<Bytes> {
        if self.connecting_since_ms.is_some() || self.session.is_none() || self.is_closing {
            return None;
        }
        let requests = if std::mem::take(&mut self.must_restore_watch) {
            let (relative_zxid, data) = (self.last_zxid, vec![REGISTER]);
            let watches = SetWatches { relative_zxid, data, ..SetWatches::default() };
            vec![(Request::SetWatches(watches), Purpose::Other)]
        } else if self.pending.is_empty() && now_ms > self.heard_at_ms + TIMEOUT_MS / 8 {
            vec![(Request::Ping, Purpose::Other)]
        } else if random.one_in(12) {
            self.choose_requests(random)
        } else {
            return None;
        };
        let mut out = BytesMut::new();
        for (request, purpose) in requests {
            self.next_xid += 1;
            let (xid, sent_at_ms, observed_before) = (self.next_xid, now_ms, *observed);
            request.encode(xid, &mut out);
            self.pending.push_back(PendingRequest {
                xid,
                request,
                purpose,
                sent_at_ms,
                observed_before,
            });
        }
        (!out.is_empty()).then(|| out.freeze())
    }

    fn choose_requests(&mut self, random: &mut Rng) -> Vec<(Request<'static>, Purpose)> {
        let read = |is_watching, follows_sync| {
            let request = Request::GetData { path: REGISTER, watch: is_watching };
            (request, Purpose::Read { is_watching, follows_sync })
        };
        let create = |path, mode| Request::Create(Create::new(path, b"", mode));
        let expected = self.known_version;
        // Only reliable clients write much, so that the others keep getting responses from a
        // deposed leader.
        match random.below(if self.is_reliable { 12 } else { 200 }) {
            0 if self.is_reliable => {
                vec![(create(REGISTER, CreateMode::Persistent), Purpose::Other)]
            }
            0 => {
                self.is_closing = true;
                vec![(Request::CloseSession, Purpose::Close)]
            }
            1..=3 => {
                let request = Request::SetData { path: REGISTER, data: None, version: expected };
                vec![read(true, false), (request, Purpose::CompareAndSet { expected })]
            }
            4 if !self.is_reliable => vec![(create(LOCK, CreateMode::Ephemeral), Purpose::Lock)],
            4..=6 => {
                let operations = (0..=random.below(2)).map(|_| self.choose_change(random));
                vec![(Request::Multi(operations.collect()), Purpose::Other)]
            }
            7..=25 => vec![(Request::Sync { path: "/" }, Purpose::Other), read(false, true)],
            _ => vec![read(random.one_in(2), false)],
        }
    }

    fn choose_change(&self, random: &mut Rng) -> Request<'static> {
        let paths = ["/a", "/b", "/a/a", "/a/b", "/b/a", "/a/a/a"];
        let path = paths[random.index(paths.len())];
        let data: &'static [u8] = &LARGE_DATA[..if self.writes_large_data { 150_000 } else { 9 }];
        match random.below(6) {
            0 => Request::Delete { path, version: -1 },
            1 => Request::Create(Create::new(path, data, CreateMode::Container)),
            2 => Request::Create(Create::new(path, data, CreateMode::Persistent)),
            _ => Request::SetData { path, data: Some(data), version: -1 },
        }
    }

    pub fn receive(&mut self, frames: &[u8], now_ms: u64, observed: &mut Observations) -> Verdict {
        let mut frames = BytesMut::from(frames);
        while let Some(frame) = split_frame(&mut frames, usize::MAX).unwrap() {
            self.heard_at_ms = now_ms;
            match self.connecting_since_ms.take() {
                Some(since_ms) => self.connected(&frame, since_ms)?,
                None => self.handle(&frame, observed)?,
            }
        }
        Ok(())
    }

    fn connected(&mut self, frame: &[u8], sent_at_ms: u64) -> Verdict {
        let response = ConnectResponse::decode(frame).unwrap();
        if response.is_expired() {
            self.forget_session();
            return require(!self.is_reliable, LIVE_SESSION_EXPIRED);
        }
        (self.session, self.confirmed_at_ms) = (Some(response), sent_at_ms);
        Ok(())
    }

    fn handle(&mut self, frame: &[u8], observed: &mut Observations) -> Verdict {
        let (header, body) = ResponseHeader::decode(frame).unwrap();
        if header.xid == EVENT_XID {
            let was_watching = self.watched_version.take().is_some();
            return require(was_watching, "an event precedes the response that sets its watch");
        }
        let sent = self.pending.pop_front().filter(|sent| sent.xid == header.xid);
        let sent = sent.ok_or("responses are out of order")?;
        require(header.zxid >= self.last_zxid, "the zxid has decreased")?;
        (self.last_zxid, self.confirmed_at_ms) = (header.zxid, sent.sent_at_ms);
        let decode = || Response::decode(sent.request.opcode(), body).unwrap();
        match (sent.purpose, header.error.map_or_else(|| Ok(decode()), Err)) {
            (Purpose::Read { is_watching, follows_sync }, Ok(Response::Data(_, stat))) => {
                let is_fresh = stat.version >= sent.observed_before.acknowledged_version;
                require(is_fresh || !follows_sync, STALE_AFTER_SYNC)?;
                self.see_version(stat.version, observed)?;
                self.watched_version = self.watched_version.or(is_watching.then_some(stat.version));
            }
            (Purpose::CompareAndSet { expected }, Ok(Response::Stat(stat))) => {
                let is_first = stat.version > sent.observed_before.acknowledged_version;
                require(is_first && stat.version == expected + 1, "two writes have one version")?;
                self.see_version(stat.version, observed)?;
                observed.acknowledged_version = observed.acknowledged_version.max(stat.version);
            }
            (Purpose::CompareAndSet { expected }, Err(ErrorCode::BadVersion)) => {
                require(observed.committed_version > expected, UNCOMMITTED_READ)?;
            }
            (Purpose::Lock, Ok(Response::Created(_, stat))) => {
                require(stat.czxid > sent.observed_before.fencing_token, "a token has decreased")?;
                observed.fencing_token = observed.fencing_token.max(stat.czxid);
            }
            (Purpose::Close, _) => self.forget_session(),
            _ => {}
        }
        Ok(())
    }

    fn see_version(&mut self, version: i32, observed: &Observations) -> Verdict {
        require(version <= observed.committed_version, UNCOMMITTED_READ)?;
        require(version >= self.known_version, "a client has read an older version")?;
        require(
            self.watched_version.is_none_or(|watched| watched == version),
            CHANGE_BEFORE_EVENT,
        )?;
        self.known_version = version;
        Ok(())
    }
}

fn require(holds: bool, violation: &'static str) -> Verdict {
    if holds { Ok(()) } else { Err(violation) }
}
