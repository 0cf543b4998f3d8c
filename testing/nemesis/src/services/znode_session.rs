//! A ZooKeeper session with one request in flight and at most one data watch. It never retries.

use std::time::Duration;

use bytes::BytesMut;
use milena_client::security::Security;
use milena_zookeeper::wire::{
    ConnectRequest, ConnectResponse, EVENT_XID, ErrorCode, MAX_FRAME_BYTES, PASSWORD_BYTES,
    Request, Response, ResponseHeader, Stat, split_frame,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The default has not been opened. Methods return `None` when the connection fails, and dropping
/// their future closes it.
#[derive(Default)]
pub struct ZnodeSession {
    pub id: i64,
    pub timeout: Duration,
    pub last_zxid: i64,
    /// The time before which it cannot expire.
    pub guaranteed_until: Duration,
    /// The version at which the watch was set, until it fires.
    pub watched_version: Option<i32>,
    password: [u8; PASSWORD_BYTES],
    connection: Option<Connection>,
}

/// The parts of a response that the clients use.
#[derive(Debug)]
pub struct ZnodeResponse {
    pub zxid: i64,
    pub error: Option<ErrorCode>,
    pub stat: Option<Stat>,
    pub data: Vec<u8>,
}

struct Connection {
    reader: Box<dyn AsyncRead + Unpin>,
    writer: Box<dyn AsyncWrite + Unpin>,
    input: BytesMut,
}

impl ZnodeSession {
    pub fn is_connected(&self) -> bool {
        self.connection.is_some()
    }

    /// Opens or resumes the session. Returns `false` if it has expired.
    pub async fn connect(
        &mut self,
        address: &str,
        security: &Security,
        timeout_ms: i32,
    ) -> Option<bool> {
        let (reader, writer) = security.connect(address).await.ok()?;
        let (reader, writer) = (Box::new(reader), Box::new(writer));
        let mut connection = Connection { reader, writer, input: BytesMut::new() };
        let request = ConnectRequest {
            last_zxid_seen: self.last_zxid,
            timeout_ms,
            session_id: self.id,
            password: &self.password,
            read_only: Some(false),
        };
        connection.send(|frame| request.encode(frame)).await?;
        let response = ConnectResponse::decode(&connection.receive().await?).expect("a handshake");
        if response.session_id != 0 {
            (self.id, self.password) = (response.session_id, response.password);
            self.timeout = Duration::from_millis(response.timeout_ms.unsigned_abs().into());
            self.connection = Some(connection);
        }
        Some(self.is_connected())
    }

    pub async fn call(&mut self, request: &Request<'_>) -> Option<ZnodeResponse> {
        let mut connection = self.connection.take()?;
        connection.send(|frame| request.encode(1, frame)).await?;
        loop {
            let frame = connection.receive().await?;
            let (header, body) = ResponseHeader::decode(&frame).expect("a response header");
            if header.xid == EVENT_XID {
                self.watched_version = None;
                continue;
            }
            let (stat, data) = match header.error {
                // The next handshake tells what has become of the session.
                Some(ErrorCode::SessionExpired | ErrorCode::SessionMoved) => return None,
                Some(_) => (None, None),
                None => match Response::decode(request.opcode(), body).expect("a response") {
                    Response::Data(data, stat) => (Some(stat), data),
                    Response::Stat(stat) => (Some(stat), None),
                    _ => (None, None),
                },
            };
            self.connection = Some(connection);
            let data = data.unwrap_or_default().to_vec();
            return Some(ZnodeResponse { zxid: header.zxid, error: header.error, stat, data });
        }
    }
}

impl Connection {
    async fn send(&mut self, encode: impl FnOnce(&mut BytesMut)) -> Option<()> {
        let mut frame = BytesMut::new();
        encode(&mut frame);
        self.writer.write_all(&frame).await.ok()?;
        self.writer.flush().await.ok()
    }

    async fn receive(&mut self) -> Option<BytesMut> {
        loop {
            if let Some(frame) = split_frame(&mut self.input, MAX_FRAME_BYTES).expect("a frame") {
                return Some(frame);
            }
            self.reader.read_buf(&mut self.input).await.ok().filter(|count| *count > 0)?;
        }
    }
}
