//! ZooKeeper clients that compete to append to one znode with compare-and-set.

use std::time::Duration;

use bytes::BytesMut;
use milena_client::tcp::{OwnedReadHalf, OwnedWriteHalf, TcpStream};
use milena_seeds::Rng;
use milena_zookeeper::wire::{
    ANY_VERSION, ConnectRequest, ConnectResponse, Create, CreateMode, ErrorCode, MAX_FRAME_BYTES,
    PASSWORD_BYTES, Request, Response, ResponseHeader, split_frame,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::history::{RunHistory, ZnodeOperation};
use crate::host::{ZOOKEEPER_PORT, name};
use crate::plan::NODES;
use crate::planted::PlantedBug;
use crate::progress::{REST, RunPhase, RunProgress};

const PATH: &str = "/writes";
const SESSION_TIMEOUT_MS: i32 = 4_000;
/// How long a client waits for a node before it tries another one.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest pause between a read and the write that depends on it, in milliseconds.
const MAX_PAUSE_MILLIS: u64 = 200;

/// Creates the znode, and with it the service's topic.
pub(super) async fn create_znode() -> turmoil::Result {
    let mut connection = Connection::open(0, &mut None).await?;
    let create = Request::Create(Create::new(PATH, b"", CreateMode::Persistent));
    match connection.call(&create).await?.1 {
        Ok(_) | Err(ErrorCode::NodeExists) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Appends to the znode through random nodes until the cluster has recovered, and then reads it.
pub async fn append_to_znode(
    writer: usize,
    seed: u64,
    bug: Option<PlantedBug>,
    progress: RunProgress,
    history: RunHistory,
) -> turmoil::Result {
    progress.wait_for(RunPhase::Faulty).await;
    let rng = Rng::new(seed ^ ((writer as u64 + 1) << 48));
    let mut client = ZnodeWriter { writer, bug, rng, session: None, write_count: 0, history };
    while let Err(error) = client.run_connection(&progress).await {
        client.history.note(None, format_args!("ZooKeeper client {writer} reconnects: {error}"));
        sleep(REST).await;
    }
    Ok(())
}

struct ZnodeWriter {
    writer: usize,
    bug: Option<PlantedBug>,
    rng: Rng,
    session: Option<ConnectResponse>,
    write_count: u64,
    history: RunHistory,
}

impl ZnodeWriter {
    async fn run_connection(&mut self, progress: &RunProgress) -> turmoil::Result {
        let mut connection = Connection::open(self.rng.index(NODES), &mut self.session).await?;
        loop {
            let is_last = progress.phase() == RunPhase::Recovered;
            let read = self.read(&mut connection).await?;
            if is_last {
                return Ok(());
            }
            sleep(Duration::from_millis(self.rng.below(MAX_PAUSE_MILLIS))).await;
            self.append(&mut connection, read).await?;
        }
    }

    async fn read(&self, connection: &mut Connection) -> turmoil::Result<ZnodeOperation> {
        let preceding_count = self.history.znode_operation_count();
        connection.call(&Request::Sync { path: PATH }).await?.1?;
        let (zxid, result) =
            connection.call(&Request::GetData { path: PATH, watch: false }).await?;
        let Response::Data(data, stat) = result? else { return Err("no data".into()) };
        let (version, data) = (stat.version, data.unwrap_or_default().to_vec());
        let read = ZnodeOperation { preceding_count, expected_version: None, version, zxid, data };
        self.history.note_znode(self.writer, read.clone());
        Ok(read)
    }

    async fn append(
        &mut self,
        connection: &mut Connection,
        read: ZnodeOperation,
    ) -> turmoil::Result {
        let preceding_count = self.history.znode_operation_count();
        let (writer, mut data) = (self.writer, read.data);
        self.write_count += 1;
        data.extend(format!("{writer}:{} ", self.write_count).bytes());
        let is_ignored = self.bug == Some(PlantedBug::ZnodeVersionIsIgnored);
        let version = if is_ignored { ANY_VERSION } else { read.version };
        let request = Request::SetData { path: PATH, data: Some(&data), version };
        let (zxid, result) = connection.call(&request).await?;
        if result == Err(ErrorCode::BadVersion) {
            self.history.note(None, format_args!("client {writer} loses a compare-and-set"));
            return Ok(());
        }
        let Response::Stat(stat) = result? else { return Err("no stat".into()) };
        let (expected_version, version) = (Some(read.version), stat.version);
        let write = ZnodeOperation { preceding_count, expected_version, version, zxid, data };
        self.history.note_znode(writer, write);
        Ok(())
    }
}

/// A connection with one request in flight, and no watches.
struct Connection {
    reader: OwnedReadHalf,
    writer: OwnedWriteHalf,
    input: BytesMut,
    /// The latest response.
    frame: BytesMut,
}

impl Connection {
    /// Resumes the session, or opens one if there is none. An expired session is cleared.
    async fn open(node: usize, session: &mut Option<ConnectResponse>) -> turmoil::Result<Self> {
        let address = format!("{}:{ZOOKEEPER_PORT}", name(node));
        let stream = timeout(RESPONSE_TIMEOUT, TcpStream::connect(&address)).await??;
        let (reader, writer) = stream.into_split();
        let mut connection =
            Self { reader, writer, input: BytesMut::new(), frame: BytesMut::new() };
        let (session_id, password) =
            session.map_or((0, [0; PASSWORD_BYTES]), |it| (it.session_id, it.password));
        let request = ConnectRequest {
            // With the real value, a server that has lost writes would hide that by rejecting it.
            last_zxid_seen: 0,
            timeout_ms: SESSION_TIMEOUT_MS,
            session_id,
            password: &password,
            read_only: Some(false),
        };
        let mut out = BytesMut::new();
        request.encode(&mut out);
        let response = ConnectResponse::decode(connection.exchange(&out).await?)?;
        *session = (response.session_id != 0).then_some(response);
        if session.is_some() { Ok(connection) } else { Err("the session has expired".into()) }
    }

    /// Returns the zxid and the result of a request.
    async fn call(
        &mut self,
        request: &Request<'_>,
    ) -> turmoil::Result<(i64, Result<Response<'_>, ErrorCode>)> {
        let mut out = BytesMut::new();
        request.encode(1, &mut out);
        let (header, body) = ResponseHeader::decode(self.exchange(&out).await?)?;
        let result = match header.error {
            Some(error) => Err(error),
            None => Ok(Response::decode(request.opcode(), body)?),
        };
        Ok((header.zxid, result))
    }

    async fn exchange(&mut self, request: &[u8]) -> turmoil::Result<&[u8]> {
        self.writer.write_all(request).await?;
        loop {
            if let Some(frame) = split_frame(&mut self.input, MAX_FRAME_BYTES)? {
                self.frame = frame;
                return Ok(&self.frame[..]);
            }
            if timeout(RESPONSE_TIMEOUT, self.reader.read_buf(&mut self.input)).await?? == 0 {
                return Err("the connection is closed".into());
            }
        }
    }
}
