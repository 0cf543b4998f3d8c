//! Nodes that run with `--secure`. The first one creates the CA, and the others join with tokens.
//!
//! Clients authenticate with a certificate, through a [gateway](super::gateway) before each node.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::plan::ClusterNode;
use crate::tool;

/// How long a node that is to join waits for a token.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(60);
const TOKEN_PAUSE: Duration = Duration::from_millis(100);

/// The files with which the clients of a run authenticate, in PEM.
#[derive(Clone, Debug)]
pub struct ClientIdentity {
    pub key: PathBuf,
    /// Its self-signed certificate, which the nodes trust.
    pub certificate: PathBuf,
}

impl ClientIdentity {
    pub fn create(directory: &Path) -> io::Result<Self> {
        let (key, certificate) = (directory.join("client.key"), directory.join("client.pem"));
        let mut openssl = tool::find("openssl");
        openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=nemesis"]);
        tool::run(openssl.arg("-keyout").arg(&key).arg("-out").arg(&certificate), "")?;
        Ok(Self { key, certificate })
    }

    /// The settings of a node that accepts these clients. They replace those of a plain node.
    pub fn node_settings(&self, node: &ClusterNode) -> String {
        let (host, nodes) = (node.address, node.controllers.port);
        format!(
            "listeners=SASL_SSL://{host}:0,SSL://{host}:{clients},NODES://{host}:{nodes}\n\
             advertised.listeners=SSL://{gateway},NODES://{advertised}\n\
             http.listeners=https://127.0.0.1:{http}\n\
             ssl.truststore.location={trusted}\n\
             super.users=User:CN=nemesis\n",
            clients = node.clients.port,
            gateway = node.client_address(),
            advertised = node.controller_address(),
            http = node.http_port,
            trusted = self.certificate.display(),
        )
    }
}

/// The arguments that make a node part of the cluster; none if it is already.
///
/// # Errors
/// When no other node issues a token in time.
pub fn arguments(
    binary: &Path,
    node: &ClusterNode,
    others: &[&ClusterNode],
) -> io::Result<Vec<String>> {
    if node.data().join("meta.properties").exists() {
        return Ok(Vec::new());
    }
    if others.is_empty() {
        return Ok(vec!["--secure".to_owned()]);
    }
    let deadline = Instant::now() + TOKEN_TIMEOUT;
    loop {
        let mut stderr = Vec::new();
        for other in others {
            let mut command = Command::new(binary);
            let output =
                command.args(["cluster", "token", "--log-dir"]).arg(other.data()).output()?;
            if output.status.success() {
                let token = String::from_utf8_lossy(&output.stdout).trim().to_owned();
                return Ok(vec!["--join".to_owned(), token]);
            }
            stderr = output.stderr;
        }
        if Instant::now() >= deadline {
            let reason = String::from_utf8_lossy(&stderr);
            return Err(io::Error::other(format!("no join token: {}", reason.trim())));
        }
        std::thread::sleep(TOKEN_PAUSE);
    }
}
