//! A proxy in front of one listener of a node.
//!
//! It listens only while the node does, so that connections to a dead node are refused.

use std::future::poll_fn;
use std::io;
use std::net::Ipv4Addr;
use std::task::Poll;
use std::time::Duration;

use milena_seeds::Rng;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::link::{LinkEnd, LinkTable};
use super::owner;
use super::pump::carry;
use crate::cluster::members::NodePids;
use crate::cluster::plan::{NodeEndpoint, NodeId};

/// How often the proxy checks whether a starting node is listening.
const PERIOD: Duration = Duration::from_millis(10);

#[derive(Clone, Debug)]
pub struct ListenerProxy {
    /// The node behind the proxy.
    pub node: NodeId,
    /// The port of the node, and the advertised one, on which the proxy listens.
    pub endpoint: NodeEndpoint,
    pub links: LinkTable,
    pub ids: NodePids,
    pub random: Rng,
}

impl ListenerProxy {
    /// Serves while the node is up, as long as the runtime lives.
    pub async fn serve(mut self, mut is_up: watch::Receiver<bool>) {
        while wait_until_up(&mut is_up, true).await {
            tokio::select! {
                _ = wait_until_up(&mut is_up, false) => {}
                // It returns only with an error, for example while the port is still in use.
                _ = self.listen() => tokio::time::sleep(PERIOD).await,
            }
        }
    }

    async fn listen(&mut self) -> io::Result<()> {
        // Reading the kernel's tables takes long, and must not delay the open connections.
        let port = self.endpoint.port;
        while !spawn_blocking(move || is_listening(port)).await? {
            tokio::time::sleep(PERIOD).await;
        }
        let address = (Ipv4Addr::LOCALHOST, self.endpoint.advertised);
        let listener = TcpListener::bind(address).await?;
        loop {
            // One lookup for all waiting connections. With one each, a busy machine falls behind
            // clients that time out and connect again, and never catches up.
            let (streams, ports) = accept_waiting(&listener).await?;
            for (stream, from) in streams.into_iter().zip(self.owners(ports).await?) {
                tokio::spawn(connect(
                    stream,
                    self.endpoint.port,
                    self.links.clone(),
                    (from, LinkEnd::Node(self.node)),
                    self.random.fork(),
                ));
            }
        }
    }

    async fn owners(&self, ports: Vec<u16>) -> io::Result<Vec<LinkEnd>> {
        let (ids, listener) = (self.ids.lock().clone(), self.endpoint.advertised);
        Ok(spawn_blocking(move || owner::connection_owners(&ports, listener, &ids)).await?)
    }
}

/// Accepts a connection and those that wait behind it. Returns them and their peers' ports.
async fn accept_waiting(listener: &TcpListener) -> io::Result<(Vec<TcpStream>, Vec<u16>)> {
    let mut accepted = vec![listener.accept().await?];
    while let Poll::Ready(next) = poll_fn(|cx| Poll::Ready(listener.poll_accept(cx))).await {
        accepted.push(next?);
    }
    Ok(accepted.into_iter().map(|(stream, peer)| (stream, peer.port())).unzip())
}

/// Waits until a node is up or down, as `wanted`. Returns false if the network was dropped.
async fn wait_until_up(is_up: &mut watch::Receiver<bool>, wanted: bool) -> bool {
    is_up.wait_for(|is_up| *is_up == wanted).await.is_ok()
}

async fn connect(
    stream: TcpStream,
    port: u16,
    links: LinkTable,
    ends: (LinkEnd, LinkEnd),
    mut random: Rng,
) {
    let Ok(behind) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await else { return };
    // Without this option, small responses are delayed. It can only fail on a broken connection.
    if stream.set_nodelay(true).and_then(|()| behind.set_nodelay(true)).is_err() {
        return;
    }
    let (from_client, to_client) = stream.into_split();
    let (from_node, to_node) = behind.into_split();
    let there = carry(from_client, to_node, links.get(ends.0, ends.1), random.fork());
    let back = carry(from_node, to_client, links.get(ends.1, ends.0), random.fork());
    tokio::join!(there, back);
}

/// Returns whether a process is listening on a port, without connecting to it.
fn is_listening(port: u16) -> bool {
    const LISTENING: &str = "0A";
    ["/proc/net/tcp", "/proc/net/tcp6"].iter().any(|table| {
        let table = std::fs::read_to_string(table).unwrap_or_default();
        table.lines().any(|line| {
            let mut words = line.split_whitespace().skip(1);
            let local = words.next().and_then(|end| end.rsplit_once(':'));
            let local = local.and_then(|(_, port)| u16::from_str_radix(port, 16).ok());
            local == Some(port) && words.nth(1) == Some(LISTENING)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A proxy relies on this to listen only once its node has started.
    #[test]
    fn a_listener_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(is_listening(port));
        drop(listener);
        assert!(!is_listening(port));
    }
}
