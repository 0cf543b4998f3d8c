//! A node's connection to the `milena dev` that started it, and that keeps the fault rules.

use std::io;
use std::sync::Arc;

use milena_reports::dev::node_channel::{NodeMessage, RequestSummary, Verdict, encode_line};
use milena_runtime::system::tasks;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

#[derive(Debug)]
pub struct FaultChannel {
    /// The URL of the server that changes the rules.
    pub control_url: String,
    socket: Arc<Mutex<BufReader<UnixStream>>>,
}

impl FaultChannel {
    pub fn new(control_url: String, socket: UnixStream) -> Self {
        Self { control_url, socket: Arc::new(Mutex::new(BufReader::new(socket))) }
    }

    /// Queries what to do with a request.
    pub(crate) async fn query(&self, request: RequestSummary) -> io::Result<Verdict> {
        Ok(serde_json::from_str(&self.exchange(NodeMessage::Request(request)).await?)?)
    }

    /// Queries whether a rule still exists.
    pub(crate) async fn has_rule(&self, id: u64) -> io::Result<bool> {
        Ok(serde_json::from_str(&self.exchange(NodeMessage::HasRule(id)).await?)?)
    }

    async fn exchange(&self, message: NodeMessage) -> io::Result<String> {
        let mut line = encode_line(&message);
        let mut socket = Arc::clone(&self.socket).lock_owned().await;
        // In a task, or the next query would get the response to a cancelled one.
        let exchange = tasks::spawn(async move {
            socket.write_all(line.as_bytes()).await?;
            line.clear();
            socket.read_line(&mut line).await?;
            Ok(line)
        });
        exchange.await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_query_does_not_get_the_response_to_a_cancelled_one() {
        let (own, peer) = UnixStream::pair().unwrap();
        let (channel, mut peer) = (FaultChannel::new(String::new(), own), BufReader::new(peer));
        let mut line = String::new();
        tokio::select! {
            result = channel.has_rule(1) => panic!("{result:?} without a response"),
            _ = peer.read_line(&mut line) => {}
        }
        peer.write_all(b"false\ntrue\n").await.unwrap();
        assert!(channel.has_rule(2).await.unwrap());
    }
}
