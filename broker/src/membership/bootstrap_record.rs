//! `bootstrap-servers`, a file next to the metadata log that lists the servers of the cluster that
//! the node has joined. With it the node finds its cluster at every start and never bootstraps its
//! own.
//!
//! | key | meaning |
//! | --- | --- |
//! | `servers` | the controllers as comma-separated HOST:PORT; empty after `milena quorum recover` |
//! | `wants.vote` | whether this node still wants to become a voter; false once it has been one |
//! | `listed` | whether `controller.quorum.bootstrap.servers` listed it, so that it always becomes a voter |
//! | `towards` | the server that it joined: by default the node listens where that server reaches it |

use std::io;
use std::path::Path;

use milena_runtime::config::HostPort;
use milena_storage::state_files::BOOTSTRAP_SERVERS;

use super::property_file;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BootstrapRecord {
    /// The controllers.
    pub servers: Vec<HostPort>,
    /// Whether this node wants to become a voter. Once it has been one, any removal was deliberate.
    pub wants_vote: bool,
    /// Whether it becomes a voter regardless of their number, because
    /// `controller.quorum.bootstrap.servers` lists it.
    pub is_listed: bool,
    /// The server that it joined, which determines its default listen address.
    pub towards: Option<HostPort>,
}

impl BootstrapRecord {
    /// Reads the record in a directory; none if the node has not joined a cluster.
    ///
    /// # Errors
    /// When the file cannot be read. The node must not start then, because it might bootstrap a new
    /// cluster.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        let advice = "replace its content with the line servers=HOST:PORT of a controller";
        property_file::read(directory, (BOOTSTRAP_SERVERS, advice), Self::parse)
    }

    fn parse(text: &str) -> Option<Self> {
        let value = |key: &str| property_file::value(text, key);
        let servers = value("servers").unwrap_or_default().split(',');
        let servers: Vec<HostPort> = servers.filter_map(HostPort::parse).collect();
        let towards = value("towards").and_then(HostPort::parse);
        if servers.is_empty() && towards.is_none() {
            return None;
        }
        let is_true = |key: &str| value(key) == Some("true");
        let (wants_vote, is_listed) = (is_true("wants.vote"), is_true("listed"));
        Some(Self { servers, wants_vote, is_listed, towards })
    }

    /// Writes the record to a directory, durably.
    ///
    /// # Errors
    /// When the write fails; the old record is then kept.
    pub fn write(&self, directory: &Path) -> io::Result<()> {
        let servers: Vec<String> = self.servers.iter().map(ToString::to_string).collect();
        let mut text = format!("servers={}\nwants.vote={}\n", servers.join(","), self.wants_vote);
        if self.is_listed {
            text.push_str("listed=true\n");
        }
        if let Some(towards) = &self.towards {
            text.push_str(&format!("towards={towards}\n"));
        }
        property_file::replace(directory, BOOTSTRAP_SERVERS, &text)
    }

    /// Removes the servers, durably: the node is a cluster of its own from then on. It keeps
    /// listening on the same address, where other nodes will join it.
    pub fn forget_servers(directory: &Path) -> io::Result<()> {
        let Some(found) = Self::read(directory)? else { return Ok(()) };
        if found.towards.is_some() {
            return Self { towards: found.towards, ..Self::default() }.write(directory);
        }
        property_file::remove(directory, BOOTSTRAP_SERVERS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that has joined must not restart as a separate cluster with the same cluster id.
    #[test]
    fn the_cluster_is_remembered() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(BootstrapRecord::read(directory.path()).unwrap(), None);
        let server = |host: &str| HostPort { host: host.to_owned(), port: 9092 };
        let servers = vec![server("a"), server("::1")];
        let found = BootstrapRecord { servers, wants_vote: true, is_listed: true, towards: None };
        found.write(directory.path()).unwrap();
        assert_eq!(BootstrapRecord::read(directory.path()).unwrap().as_ref(), Some(&found));
        BootstrapRecord::forget_servers(directory.path()).unwrap();
        assert_eq!(BootstrapRecord::read(directory.path()).unwrap(), None);
        BootstrapRecord { towards: Some(server("a")), ..found }.write(directory.path()).unwrap();
        BootstrapRecord::forget_servers(directory.path()).unwrap();
        let left = BootstrapRecord { towards: Some(server("a")), ..BootstrapRecord::default() };
        assert_eq!(
            BootstrapRecord::read(directory.path()).unwrap(),
            Some(left),
            "it keeps its address"
        );
        std::fs::write(directory.path().join(BOOTSTRAP_SERVERS.name), "").unwrap();
        assert!(
            BootstrapRecord::read(directory.path()).is_err(),
            "a damaged file is not a missing one"
        );
    }
}
