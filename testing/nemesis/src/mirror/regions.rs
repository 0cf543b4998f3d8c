//! Two clusters of three nodes. Each node has a listener for the other cluster's links, behind a
//! proxy, so that a cut separates the clusters and nothing else.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use milena_seeds::Rng;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::cluster::milena;
use crate::cluster::plan::{self, ClusterNode, free_port};
use crate::cluster::process::ChildProcess;
use crate::cluster::properties::{self, QuorumKind};
use crate::network::link::LinkQuality;
use crate::network::pump::carry;
use crate::operator::Failure;

pub(super) const NODES: usize = 3;
/// Without a distance, a failover would rarely find a partition that lags.
const DISTANCE: Duration = Duration::from_millis(10);

/// The bootstrap servers of a cluster.
#[derive(Clone, Debug)]
pub(super) struct RegionAddresses {
    pub(super) clients: String,
    pub(super) links: String,
}

pub(super) struct RegionNode {
    pub(super) plan: ClusterNode,
    command: Command,
    pub(super) process: Option<ChildProcess>,
}

pub(super) struct Region {
    pub(super) addresses: RegionAddresses,
    pub(super) nodes: Vec<RegionNode>,
}

pub(super) fn healthy_link() -> LinkQuality {
    LinkQuality { delay: DISTANCE, jitter: DISTANCE, ..LinkQuality::default() }
}

impl Region {
    /// Starts the nodes and their proxies. The calling thread must outlive the nodes.
    pub(super) async fn start(
        binary: &Path,
        directory: &Path,
        link: &watch::Sender<LinkQuality>,
        rng: &mut Rng,
    ) -> io::Result<Self> {
        let plans = plan::nodes(NODES, directory, false)?;
        let (mut nodes, mut proxies) = (Vec::new(), Vec::new());
        for plan in &plans {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port()?)).await?;
            let (proxy, port) = (listener.local_addr()?, free_port()?);
            tokio::spawn(serve_proxy(listener, port, link.subscribe(), rng.fork()));
            proxies.push(proxy.to_string());

            let more = ["transaction.abort.timed.out.transaction.cleanup.interval.ms=1000".into()];
            let text = properties::text(plan, &plans, QuorumKind::Static, None, &more);
            fs::create_dir_all(plan.data())?;
            fs::write(plan.properties(), text)?;
            let (clients, controllers) = (plan.client_address(), plan.controller_address());
            let own = format!("PLAINTEXT://{clients},CONTROLLER://{controllers}");
            let mut command = milena::command(binary, plan);
            for setting in [
                format!("listeners={own},LINKS://127.0.0.1:{port}"),
                format!("advertised.listeners={own},LINKS://{proxy}"),
                "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,\
                 LINKS:PLAINTEXT"
                    .to_owned(),
                format!("http.listeners=http://127.0.0.1:{}", plan.http_port),
            ] {
                command.args(["--set", &setting]);
            }
            nodes.push(RegionNode { plan: plan.clone(), command, process: None });
        }
        nodes.iter_mut().try_for_each(RegionNode::start)?;
        let clients = Vec::from_iter(plans.iter().map(|it| it.client_address().to_string()));
        let addresses = RegionAddresses { clients: clients.join(","), links: proxies.join(",") };
        Ok(Self { addresses, nodes })
    }
}

impl RegionNode {
    pub(super) fn start(&mut self) -> io::Result<()> {
        self.process = Some(ChildProcess::start(&self.command, &self.plan.log())?);
        Ok(())
    }

    /// Returns the process, unless it has exited by itself.
    pub(super) fn running(&mut self) -> Result<&mut ChildProcess, Failure> {
        let process = self.process.as_mut().ok_or("the node is not started")?;
        match process.ended()? {
            Some(status) => {
                Err(format!("a node has exited ({status}): {}", self.plan.log().display()).into())
            }
            None => Ok(process),
        }
    }
}

async fn serve_proxy(
    listener: TcpListener,
    port: u16,
    link: watch::Receiver<LinkQuality>,
    mut rng: Rng,
) -> io::Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        let (link, there, back) = (link.clone(), rng.fork(), rng.fork());
        tokio::spawn(async move {
            let node = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
            client.set_nodelay(true).and_then(|()| node.set_nodelay(true))?;
            let ((from_client, to_client), (from_node, to_node)) =
                (client.into_split(), node.into_split());
            tokio::join!(
                carry(from_client, to_node, link.clone(), there),
                carry(from_node, to_client, link, back)
            );
            io::Result::Ok(())
        });
    }
}
