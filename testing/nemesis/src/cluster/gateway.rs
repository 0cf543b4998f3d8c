//! Adds TLS to the connections of clients, because the nemesis's librdkafka is built without it.
//!
//! A gateway verifies its node as a client would: it keeps the CA that it first saw, and is given
//! the current one only before the next rotation.

use std::io;
use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::sync::Arc;

use milena_auth::rustls::ClientConfig;
use milena_auth::rustls::pki_types::ServerName;
use milena_auth::tls::{CertificateStore, ClientTls, Identity, client_config};
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio_rustls::TlsConnector;

use super::plan::ClusterNode;
use super::secure::ClientIdentity;

#[derive(Clone, Debug)]
pub struct TlsGateways {
    identity: ClientIdentity,
    /// The first node's copy of the CA, which exists once that node has started.
    first_ca: PathBuf,
    tls: Arc<Mutex<Option<Arc<ClientConfig>>>>,
}

impl TlsGateways {
    /// Listens at the client address of each node, for as long as the runtime lives.
    pub fn begin(
        runtime: &Handle,
        identity: ClientIdentity,
        nodes: &[ClusterNode],
    ) -> io::Result<Self> {
        let first_ca = nodes.first().map(|node| node.data().join("authority.pem"));
        let gateways =
            Self { identity, first_ca: first_ca.unwrap_or_default(), tls: Arc::default() };
        for node in nodes {
            let listener = runtime.block_on(TcpListener::bind(node.client_address()))?;
            let target = SocketAddrV4::new(node.address, node.clients.advertised);
            runtime.spawn(gateways.clone().serve(listener, target));
        }
        Ok(gateways)
    }

    /// Trusts only the CAs that this node trusts now.
    pub fn trust_cas_of(&self, node: &ClusterNode) -> io::Result<()> {
        self.trust(&std::fs::read(node.data().join("authority.pem"))?).map(drop)
    }

    fn trust(&self, cas: &[u8]) -> io::Result<Arc<ClientConfig>> {
        let key = std::fs::read(&self.identity.key)?;
        let certificate = std::fs::read(&self.identity.certificate)?;
        let settings = ClientTls {
            authorities: Some(CertificateStore::read(cas).map_err(io::Error::other)?),
            identity: Some(Identity::read(&key, &certificate).map_err(io::Error::other)?),
            ..ClientTls::default()
        };
        let tls = client_config(&settings).map_err(io::Error::other)?;
        *self.tls.lock() = Some(tls.clone());
        Ok(tls)
    }

    async fn serve(self, listener: TcpListener, target: SocketAddrV4) {
        while let Ok((client, _)) = listener.accept().await {
            // A client sees any failure as a closed connection.
            tokio::spawn(self.clone().relay(client, target));
        }
    }

    async fn relay(self, mut client: TcpStream, target: SocketAddrV4) -> io::Result<()> {
        let known = self.tls.lock().clone();
        let tls = known.map_or_else(|| self.trust(&std::fs::read(&self.first_ca)?), Ok)?;
        let node = TcpStream::connect(target).await?;
        client.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let name = ServerName::from(std::net::IpAddr::from(*target.ip()));
        let handshake = TlsConnector::from(tls).connect(name, node).await;
        let mut node = handshake.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                eprintln!("clients reject the node at {target}: {error}");
            }
        })?;
        tokio::io::copy_bidirectional(&mut client, &mut node).await.map(drop)
    }
}
