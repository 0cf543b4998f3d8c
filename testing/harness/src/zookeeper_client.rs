//! A blocking ZooKeeper connection. It sends no pings and does not reconnect.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::BytesMut;
use milena_zookeeper::wire::{
    ConnectRequest, ConnectResponse, Create, CreateMode, EVENT_XID, ErrorCode, EventType, Opcode,
    Request, Response, ResponseHeader, Stat, WatchEvent,
};

use crate::poll::{TIMEOUT, until};
use crate::process::{Process, read_frame};

/// The setting for a listener on a free port.
pub const LISTENER: &str = "milena.zookeeper.listeners=127.0.0.1:0";
/// The session timeout that a connection requests.
pub const TIMEOUT_MS: i32 = 20_000;

/// A socket, with or without TLS.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Returns the address of a node's plaintext ZooKeeper listener.
pub fn address(node: &Process) -> &str {
    &node.listeners["ZOOKEEPER"]
}

/// Opens a socket whose reads time out.
pub fn socket(address: &str, read_timeout: Duration) -> Option<TcpStream> {
    let socket = TcpStream::connect(address).ok()?;
    socket.set_nodelay(true).ok()?;
    socket.set_read_timeout(Some(read_timeout)).ok()?;
    Some(socket)
}

/// Sends a four-letter word and returns the text.
pub fn four_letter_word(node: &Process, word: &str) -> String {
    let mut socket = socket(address(node), TIMEOUT).unwrap();
    socket.write_all(word.as_bytes()).unwrap();
    std::io::read_to_string(socket).unwrap()
}

/// A connection with a session.
pub struct ZooKeeperConnection {
    pub stream: Box<dyn Stream>,
    /// The server's first frame, which may say that the session has expired.
    pub session: ConnectResponse,
    /// The zxid of the latest response.
    pub last_zxid: i64,
    /// The events so far.
    pub events: Vec<(EventType, String)>,
    frame: Vec<u8>,
}

impl ZooKeeperConnection {
    /// Opens a new session, as soon as the node serves.
    pub fn open(node: &Process) -> Self {
        Self::retry(node, None)
    }

    /// Resumes this connection's session on a node, as soon as that node serves.
    pub fn resume(&self, node: &Process) -> Self {
        Self::retry(node, Some(self))
    }

    fn retry(node: &Process, former: Option<&Self>) -> Self {
        let mut connection = None;
        until("the node serves ZooKeeper clients", || {
            let socket = socket(address(node), TIMEOUT);
            connection = socket.and_then(|socket| Self::handshake(Box::new(socket), former));
            connection.is_some()
        });
        connection.unwrap()
    }

    /// Opens or resumes a session. Returns `None` if the server does not respond.
    pub fn handshake(mut stream: Box<dyn Stream>, former: Option<&Self>) -> Option<Self> {
        let (mut out, last_zxid) = (BytesMut::new(), former.map_or(0, |it| it.last_zxid));
        let request = ConnectRequest {
            last_zxid_seen: last_zxid,
            timeout_ms: TIMEOUT_MS,
            session_id: former.map_or(0, |it| it.session.session_id),
            password: former.map_or(&[0; 16], |it| &it.session.password),
            read_only: Some(false),
        };
        request.encode(&mut out);
        stream.write_all(&out).ok()?;
        let frame = read_frame(&mut stream).ok()?;
        let session = ConnectResponse::decode(&frame).unwrap();
        Some(Self { stream, session, last_zxid, events: Vec::new(), frame })
    }

    /// Sends a request without waiting. If that fails, so does the next [`Self::receive`].
    pub fn send(&mut self, request: &Request<'_>) {
        let mut out = BytesMut::new();
        request.encode(1, &mut out);
        let _ = self.stream.write_all(&out);
    }

    /// Returns the next response, and collects the events before it. A closed or silent connection
    /// yields `ConnectionLoss`.
    pub fn receive(&mut self, opcode: Opcode) -> Result<Response<'_>, ErrorCode> {
        loop {
            self.frame = read_frame(&mut self.stream).map_err(|_| ErrorCode::ConnectionLoss)?;
            let (header, body) = ResponseHeader::decode(&self.frame).unwrap();
            if header.xid != EVENT_XID {
                break;
            }
            let event = WatchEvent::decode(body).unwrap();
            self.events.push((event.event_type, event.path.to_owned()));
        }
        let (header, body) = ResponseHeader::decode(&self.frame).unwrap();
        if header.zxid > 0 {
            assert!(header.zxid >= self.last_zxid, "the zxid has decreased");
            self.last_zxid = header.zxid;
        }
        header.error.map_or_else(|| Ok(Response::decode(opcode, body).unwrap()), Err)
    }

    pub fn call(&mut self, request: &Request<'_>) -> Result<Response<'_>, ErrorCode> {
        self.send(request);
        self.receive(request.opcode())
    }

    pub fn create(&mut self, path: &str, data: &[u8], mode: CreateMode) -> Result<Stat, ErrorCode> {
        self.stat(&Request::Create(Create::new(path, data, mode)))
    }

    pub fn set(&mut self, path: &str, data: &[u8], version: i32) -> Result<Stat, ErrorCode> {
        self.stat(&Request::SetData { path, data: Some(data), version })
    }

    pub fn exists(&mut self, path: &str, watch: bool) -> Result<Stat, ErrorCode> {
        self.stat(&Request::Exists { path, watch })
    }

    fn stat(&mut self, request: &Request<'_>) -> Result<Stat, ErrorCode> {
        match self.call(request)? {
            Response::Created(_, stat) | Response::Stat(stat) => Ok(stat),
            other => panic!("a response without a stat: {other:?}"),
        }
    }
}
