//! A node's connection to the `milena dev` that started it, and that keeps the fault rules.

use std::io;

use milena_reports::dev::node_channel::{NodeMessage, RequestSummary, Verdict, encode_line};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

#[derive(Debug)]
pub struct FaultChannel {
    /// The URL of the server that changes the rules.
    pub control_url: String,
    socket: Mutex<BufReader<UnixStream>>,
}

impl FaultChannel {
    pub fn new(control_url: String, socket: UnixStream) -> Self {
        Self { control_url, socket: Mutex::new(BufReader::new(socket)) }
    }

    /// Queries what to do with a request. It must not be cancelled, or the next query would get
    /// its verdict.
    pub(crate) async fn query(&self, request: RequestSummary) -> io::Result<Verdict> {
        Ok(serde_json::from_str(&self.exchange(NodeMessage::Request(request)).await?)?)
    }

    /// Queries whether a rule still exists. It must not be cancelled either.
    pub(crate) async fn has_rule(&self, id: u64) -> io::Result<bool> {
        Ok(serde_json::from_str(&self.exchange(NodeMessage::HasRule(id)).await?)?)
    }

    async fn exchange(&self, message: NodeMessage) -> io::Result<String> {
        let mut line = encode_line(&message);
        let mut socket = self.socket.lock().await;
        socket.write_all(line.as_bytes()).await?;
        line.clear();
        socket.read_line(&mut line).await?;
        Ok(line)
    }
}
