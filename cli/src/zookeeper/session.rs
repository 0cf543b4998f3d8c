//! A ZooKeeper session that moves to another server when its connection fails.
//!
//! It has no task of its own. It stays alive as long as its owner sends requests or waits in
//! [`Session::next_notice`]. Watches end with their connection, which is reported as a notice.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use bytes::BytesMut;
use milena_client::security::Security;
use milena_zookeeper::wire::{
    AUTH_XID, ConnectRequest, ConnectResponse, Create, CreateMode, EVENT_XID, ErrorCode, EventType,
    Opcode, PASSWORD_BYTES, PING_XID, Request, ResponseHeader, WatchEvent,
};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::error::SessionError;
use super::link::Link;
use super::path;
use super::reply::Reply;

/// The maximum number of unread events. One more counts as a lost connection.
const MAX_NOTICES: usize = 100_000;
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Where and how to open a session.
#[derive(Clone)]
pub struct SessionOptions {
    pub servers: Vec<String>,
    pub security: Security,
    /// `USER:PASSWORD` for the digest scheme.
    pub digest: Option<String>,
    /// The requested session timeout. The server may change it.
    pub session_timeout: Duration,
    /// How long a request looks for a server.
    pub connect_timeout: Duration,
}

/// What the server reports without a request.
pub enum Notice {
    Event(EventType, String),
    /// The connection was lost, and all watches with it.
    Disconnected,
}

/// An open session.
pub struct Session {
    options: SessionOptions,
    /// Taken during a request, so that dropping its future closes the connection.
    link: Option<Link>,
    next_server: usize,
    id: i64,
    password: [u8; PASSWORD_BYTES],
    timeout: Duration,
    last_xid: i32,
    last_zxid: i64,
    renewed_at: Instant,
    notices: VecDeque<Notice>,
}

impl Session {
    pub async fn open(options: SessionOptions) -> Result<Self, SessionError> {
        let mut session = Self {
            link: None,
            next_server: std::process::id() as usize,
            id: 0,
            password: [0; PASSWORD_BYTES],
            timeout: options.session_timeout,
            last_xid: 0,
            last_zxid: 0,
            renewed_at: Instant::now(),
            notices: VecDeque::new(),
            options,
        };
        session.link = Some(session.connect().await?);
        Ok(session)
    }

    /// Returns the negotiated session timeout.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns when the last request that got a response was sent. The session cannot expire sooner
    /// than its timeout after that.
    pub fn renewed_at(&self) -> Instant {
        self.renewed_at
    }

    /// Returns the highest zxid that the server has reported.
    pub fn last_zxid(&self) -> i64 {
        self.last_zxid
    }

    /// Sends a request once.
    pub async fn call(&mut self, request: Request<'_>) -> Result<Reply, SessionError> {
        self.call_all(&[request]).await?.pop().ok_or(SessionError::Malformed)
    }

    /// Sends a request that is safe to repeat, again after a lost connection.
    pub async fn retry(&mut self, request: Request<'_>) -> Result<Reply, SessionError> {
        self.retry_all(&[request]).await?.pop().ok_or(SessionError::Malformed)
    }

    /// Pipelines requests that are safe to repeat. They or their responses must be small, because
    /// all are written before the first response is read.
    pub async fn retry_all(
        &mut self,
        requests: &[Request<'_>],
    ) -> Result<Vec<Reply>, SessionError> {
        let deadline = Instant::now() + self.options.connect_timeout;
        loop {
            match self.call_all(requests).await {
                Err(SessionError::ConnectionLoss) if Instant::now() < deadline => {
                    sleep(RECONNECT_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    /// Creates the missing ancestors of a path.
    pub async fn create_ancestors(
        &mut self,
        path: &str,
        mode: CreateMode,
    ) -> Result<(), SessionError> {
        for path in path::ancestors(path) {
            // Creating an existing znode would need a permission on its parent.
            let found = self.retry(Request::Exists { path, watch: false }).await?.check();
            if !matches!(found, Err(SessionError::Rejected(ErrorCode::NoNode))) {
                continue;
            }
            match self.retry(Request::Create(Create::new(path, b"", mode))).await?.check() {
                Ok(()) | Err(SessionError::Rejected(ErrorCode::NodeExists)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits for a notice, and pings meanwhile.
    pub async fn next_notice(&mut self) -> Result<Notice, SessionError> {
        loop {
            if let Some(notice) = self.notice_before_next_ping().await {
                return Ok(notice);
            }
            match self.call(Request::Ping).await {
                Ok(_) | Err(SessionError::ConnectionLoss) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits for a notice until it is time to renew the session.
    pub async fn notice_before_next_ping(&mut self) -> Option<Notice> {
        if self.notices.is_empty() {
            let due = self.renewed_at + self.timeout / 10;
            let frame = timeout_at(due, self.link.as_mut()?.receive()).await.ok()?;
            if !matches!(frame.and_then(|frame| self.read_header(&frame)), Ok(EVENT_XID)) {
                self.link = None;
                return Some(Notice::Disconnected);
            }
        }
        self.pending_notice()
    }

    /// Returns a notice that has already arrived.
    pub fn pending_notice(&mut self) -> Option<Notice> {
        self.notices.pop_front()
    }

    /// Ends the session, which deletes its ephemeral znodes. If that fails, it expires instead.
    pub async fn close(mut self) {
        let _ = timeout(CLOSE_TIMEOUT, self.retry(Request::CloseSession)).await;
    }

    fn response_timeout(&self) -> Duration {
        self.timeout / 5
    }

    async fn call_all(&mut self, requests: &[Request<'_>]) -> Result<Vec<Reply>, SessionError> {
        let mut link = match self.link.take() {
            Some(link) => link,
            None => self.connect().await?,
        };
        let sent_at = Instant::now();
        let Ok(replies) = self.exchange(&mut link, requests).await else {
            if !matches!(self.notices.back(), Some(Notice::Disconnected)) {
                self.notices.push_back(Notice::Disconnected);
            }
            return Err(SessionError::ConnectionLoss);
        };
        let is_expired = |reply: &Reply| {
            ResponseHeader::decode(&reply.frame)
                .is_ok_and(|(header, _)| header.error == Some(ErrorCode::SessionExpired))
        };
        if replies.iter().any(is_expired) {
            return Err(SessionError::Expired);
        }
        (self.link, self.renewed_at) = (Some(link), sent_at);
        Ok(replies)
    }

    async fn exchange(
        &mut self,
        link: &mut Link,
        requests: &[Request<'_>],
    ) -> io::Result<Vec<Reply>> {
        let (mut frames, mut awaited) = (BytesMut::new(), Vec::new());
        for request in requests {
            let xid = match request.opcode() {
                Opcode::Ping => PING_XID,
                Opcode::Auth => AUTH_XID,
                _ => {
                    self.last_xid = self.last_xid % i32::MAX + 1;
                    self.last_xid
                }
            };
            request.encode(xid, &mut frames);
            awaited.push((xid, request.opcode()));
        }
        timeout(self.response_timeout(), link.send(&frames)).await??;
        let mut replies = Vec::with_capacity(requests.len());
        for (xid, opcode) in awaited {
            loop {
                let frame = timeout(self.response_timeout(), link.receive()).await??;
                match self.read_header(&frame)? {
                    EVENT_XID => {}
                    found if found == xid => break replies.push(Reply { opcode, frame }),
                    _ => return Err(io::Error::other("a response is out of order")),
                }
            }
        }
        Ok(replies)
    }

    /// Returns the xid of a frame, after noting its zxid and queuing its event.
    fn read_header(&mut self, frame: &[u8]) -> io::Result<i32> {
        let (header, body) = ResponseHeader::decode(frame).map_err(io::Error::other)?;
        self.last_zxid = self.last_zxid.max(header.zxid);
        if header.xid == EVENT_XID {
            let event = WatchEvent::decode(body).map_err(io::Error::other)?;
            if self.notices.len() >= MAX_NOTICES {
                return Err(io::Error::other("too many events are unread"));
            }
            self.notices.push_back(Notice::Event(event.event_type, event.path.to_owned()));
        }
        Ok(header.xid)
    }

    /// Tries the servers in turn, until one opens or resumes the session.
    async fn connect(&mut self) -> Result<Link, SessionError> {
        let deadline = Instant::now() + self.options.connect_timeout;
        let mut errors = BTreeMap::new();
        loop {
            for _ in 0..self.options.servers.len() {
                self.next_server = (self.next_server + 1) % self.options.servers.len();
                let server = self.options.servers[self.next_server].clone();
                let attempt = timeout(self.response_timeout(), self.handshake(&server)).await;
                match attempt.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                    Ok(result) => return result,
                    Err(error) => errors.insert(server, error),
                };
            }
            if Instant::now() >= deadline {
                let errors = errors.iter().map(|(server, error)| format!("{server}: {error}"));
                return Err(SessionError::Unreachable(errors.collect::<Vec<_>>().join("; ")));
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// The outer error concerns this server only, and the inner one is final.
    async fn handshake(&mut self, server: &str) -> io::Result<Result<Link, SessionError>> {
        let mut link = Link::open(server, &self.options.security).await?;
        let request = ConnectRequest {
            last_zxid_seen: self.last_zxid,
            timeout_ms: i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX),
            session_id: self.id,
            password: &self.password,
            read_only: Some(false),
        };
        let mut frame = BytesMut::new();
        request.encode(&mut frame);
        link.send(&frame).await?;
        let response = ConnectResponse::decode(&link.receive().await?).map_err(io::Error::other)?;
        if response.is_expired() {
            return Ok(Err(SessionError::Expired));
        }
        (self.id, self.password) = (response.session_id, response.password);
        self.timeout = Duration::from_millis(response.timeout_ms.unsigned_abs().into());
        let Some(digest) = self.options.digest.clone() else { return Ok(Ok(link)) };
        let auth = Request::Auth { scheme: "digest", credential: digest.as_bytes() };
        let replies = self.exchange(&mut link, &[auth]).await?;
        Ok(replies.iter().try_for_each(Reply::check).map(|()| link))
    }
}
