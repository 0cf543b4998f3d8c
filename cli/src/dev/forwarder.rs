//! Forwards connections to a node that runs, so that a URL outlives any one node.

use std::net::SocketAddr;
use std::sync::Arc;

use milena_http::DevControl;
use milena_reports::dev::cluster::NodeState;
use milena_runtime::system::retries::ACCEPT_PAUSE;
use milena_runtime::system::tasks;
use tokio::net::{TcpListener, TcpStream};

/// Serves a socket, in tasks of the current runtime. `targets` has an address for each node.
pub fn spawn(listener: TcpListener, targets: Vec<SocketAddr>, control: Arc<dyn DevControl>) {
    tasks::spawn::<()>(async move {
        loop {
            let Ok((client, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let nodes = control.describe().nodes;
            // If only frozen nodes are left, the client hangs as it would on one of them.
            let candidates =
                [NodeState::Running, NodeState::Frozen].into_iter().flat_map(|state| {
                    nodes.iter().zip(&targets).filter(move |it| it.0.state == state).map(|it| *it.1)
                });
            let candidates: Vec<SocketAddr> = candidates.collect();
            tasks::spawn(forward(client, candidates));
        }
    });
}

/// Closes the client's connection if no node accepts one, and when either side fails.
async fn forward(mut client: TcpStream, candidates: Vec<SocketAddr>) {
    if let Ok(mut node) = TcpStream::connect(candidates.as_slice()).await {
        let _ = client.set_nodelay(true).and(node.set_nodelay(true));
        let _ = tokio::io::copy_bidirectional(&mut client, &mut node).await;
    }
}
