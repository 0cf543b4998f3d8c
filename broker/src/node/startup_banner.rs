//! The text that a node prints once it serves: its addresses, its data, and commands to try.
//!
//! Each listener has a line with `NAME://host:port` and the port that is bound, so that scripts can
//! read it.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use milena_protocol::ids::NodeId;
use milena_protocol::release;
use milena_reports::format::counts::counted;
use milena_runtime::config::{HostPort, HttpListener};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartupMode {
    Fresh,
    /// From the backup of another cluster.
    Restored,
    /// With the data of an earlier run.
    Recovered {
        /// The partitions that were opened.
        partitions: usize,
        /// Those that are opened while the node serves.
        waiting: usize,
    },
}

/// The command-line options for authenticating to a secure node.
#[derive(Clone, Debug)]
pub struct LoginOptions {
    /// The options for `milena`, each preceded by a space.
    pub milena: String,
    /// The options for `curl`, in the same format.
    pub curl: String,
}

#[derive(Clone, Debug)]
pub struct StartupBanner {
    pub node_id: NodeId,
    pub cluster_id: String,
    /// The bound listeners; clients use the first one.
    pub listeners: Vec<(String, HostPort)>,
    /// The bound HTTP listeners; empty if HTTP is off.
    pub http: Vec<HttpListener>,
    /// The bound listeners of the schema registry; empty if it is off.
    pub registry: Vec<HttpListener>,
    /// The bound ZooKeeper listeners; empty if that service is off.
    pub zookeeper: Vec<String>,
    pub log_dirs: Vec<PathBuf>,
    pub start: StartupMode,
    /// The time from the start of the process until clients are served.
    pub took: Duration,
    /// Whether the node is a broker, and not only a controller.
    pub serves_clients: bool,
    /// How local commands authenticate to a secure node.
    pub login: Option<LoginOptions>,
    /// The name by which the binary was invoked, for the suggested commands.
    pub program: String,
    /// Whether the compiler has optimized this binary.
    pub is_optimized: bool,
    /// What users expect of a new cluster, and this one's feature levels leave off.
    pub disabled_features: Vec<&'static str>,
}

impl fmt::Display for StartupBanner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Milena {}", release::VERSION)?;
        writeln!(f, "  node     {} of cluster {}", self.node_id, self.cluster_id)?;
        for (index, (name, endpoint)) in self.listeners.iter().enumerate() {
            let title = if index == 0 { "kafka" } else { "" };
            writeln!(f, "  {title:<8} {name}://{}", display(endpoint))?;
        }
        if self.http.is_empty() {
            writeln!(f, "  http     off (http.listeners is empty)")?;
        }
        for (index, listener) in self.http.iter().enumerate() {
            let title = if index == 0 { "http" } else { "" };
            writeln!(f, "  {title:<8} {}://{}", listener.scheme(), display(&listener.endpoint))?;
        }
        for listener in &self.registry {
            writeln!(f, "  schemas  {}://{}", listener.scheme(), display(&listener.endpoint))?;
        }
        for listener in &self.zookeeper {
            writeln!(f, "  zk       {listener}")?;
        }
        for (index, path) in self.log_dirs.iter().enumerate() {
            let title = if index == 0 { "data" } else { "" };
            writeln!(f, "  {title:<8} {}", path.display())?;
        }
        let milliseconds = self.took.as_millis();
        match self.start {
            StartupMode::Fresh => writeln!(f, "  started  fresh in {milliseconds} ms")?,
            StartupMode::Restored => {
                writeln!(f, "  started  restored from the bucket in {milliseconds} ms")?;
            }
            StartupMode::Recovered { partitions, waiting } => {
                let recovered = counted(partitions, "partition");
                write!(f, "  started  recovered {recovered} in {milliseconds} ms")?;
                if waiting > 0 {
                    write!(f, "; {} more open on demand", counted(waiting, "partition"))?;
                }
                writeln!(f)?;
            }
        }
        if !self.is_optimized {
            writeln!(f, "  build    unoptimized; use `cargo run --release` for real loads")?;
        }
        if self.serves_clients && !self.disabled_features.is_empty() {
            let (program, options) = (&self.program, self.connect_options());
            writeln!(f, "  off      {}", self.disabled_features.join(", "))?;
            writeln!(f, "           If no Apache Kafka node will join, run:")?;
            writeln!(f, "           {program} cluster features upgrade --all{options}")?;
        }
        self.next_steps(f)?;
        writeln!(f, "  stop     Ctrl-C; kill -9 is safe too")
    }
}

impl StartupBanner {
    /// The options with which a command on this machine reaches the node, each after a space.
    fn connect_options(&self) -> String {
        match (&self.login, self.listeners.first()) {
            (Some(login), _) => login.milena.clone(),
            (None, Some((_, endpoint))) => format!(" -b {}", near(endpoint)),
            (None, None) => String::new(),
        }
    }

    /// Writes the suggested commands to run on this machine.
    fn next_steps(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.listeners.is_empty() {
            return Ok(());
        }
        let (program, options) = (&self.program, self.connect_options());
        let cluster = &self.cluster_id;
        if !self.serves_clients {
            let Some(http) = self.http.first().map(|listener| self.curl(listener)) else {
                return Ok(());
            };
            return writeln!(f, "  try      {http}/v3/clusters/{cluster}/quorum");
        }
        writeln!(f, "  try      echo hi | {program} topic produce hello{options}")?;
        writeln!(f, "           {program} topic consume hello{options}")?;
        match self.http.first().map(|listener| self.curl(listener)) {
            Some(http) => writeln!(f, "           {http}/v3/clusters/{cluster}/topics"),
            None => writeln!(f, "           {program} config explain"),
        }
    }

    /// The beginning of a command that reads from an HTTP listener.
    fn curl(&self, listener: &HttpListener) -> String {
        let login = match &self.login {
            Some(login) => &login.curl,
            None if listener.requires_login => " -u USER",
            None => "",
        };
        format!("curl{login} {}://{}", listener.scheme(), near(&listener.endpoint))
    }

    /// The lines with which Kafka reports its start on standard output, with KRaft and with
    /// ZooKeeper. Testcontainers for Rust and for Python wait for them.
    pub fn kafka_start_lines(&self) -> String {
        let id = self.node_id;
        format!(
            "[KafkaRaftServer nodeId={id}] Kafka Server started\n[KafkaServer id={id}] started\n"
        )
    }

    /// Logs that clients are served, in Kafka's words, because tools wait for them.
    pub fn log_ready(&self) {
        info!(
            node_id = self.node_id.0,
            cluster_id = %self.cluster_id,
            took_ms = self.took.as_millis() as u64,
            "Transitioning from RECOVERY to RUNNING"
        );
    }
}

/// Returns a bound endpoint for display, with `0.0.0.0` for all interfaces.
fn display(endpoint: &HostPort) -> HostPort {
    let host = if endpoint.host.is_empty() { "0.0.0.0" } else { &endpoint.host };
    HostPort { host: host.to_owned(), port: endpoint.port }
}

/// The address at which commands on this machine reach an endpoint.
fn near(endpoint: &HostPort) -> HostPort {
    let is_everywhere = matches!(endpoint.host.as_str(), "" | "0.0.0.0" | "::");
    let host = if is_everywhere { "127.0.0.1" } else { &endpoint.host };
    HostPort { host: host.to_owned(), port: endpoint.port }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn banner() -> StartupBanner {
        let local = |port| HostPort { host: "127.0.0.1".to_owned(), port };
        StartupBanner {
            node_id: NodeId(1),
            cluster_id: "4L6g3nShT-eMCtK--X86sw".to_owned(),
            listeners: vec![("PLAINTEXT".to_owned(), local(40123))],
            http: vec![HttpListener {
                endpoint: local(9644),
                is_encrypted: false,
                requires_login: false,
                has_local_api: false,
            }],
            registry: Vec::new(),
            zookeeper: Vec::new(),
            log_dirs: vec!["/var/lib/milena".into()],
            start: StartupMode::Fresh,
            took: Duration::from_micros(31_700),
            serves_clients: true,
            login: None,
            program: "milena".to_owned(),
            is_optimized: true,
            disabled_features: Vec::new(),
        }
    }

    #[test]
    fn the_banner_names_addresses_data_and_commands() {
        let expected = format!(
            "\
Milena {}
  node     1 of cluster 4L6g3nShT-eMCtK--X86sw
  kafka    PLAINTEXT://127.0.0.1:40123
  http     http://127.0.0.1:9644
  data     /var/lib/milena
  started  fresh in 31 ms
  try      echo hi | milena topic produce hello -b 127.0.0.1:40123
           milena topic consume hello -b 127.0.0.1:40123
           curl http://127.0.0.1:9644/v3/clusters/4L6g3nShT-eMCtK--X86sw/topics
  stop     Ctrl-C; kill -9 is safe too
",
            release::VERSION
        );
        assert_eq!(banner().to_string(), expected);
    }

    #[test]
    fn the_banner_names_an_unoptimized_build() {
        let text = StartupBanner { is_optimized: false, ..banner() }.to_string();
        assert!(text.contains("\n  build    unoptimized; use `cargo run --release`"), "{text}");
    }

    /// The suggested command must include credentials, or it would be rejected.
    #[test]
    fn the_command_for_https_logs_in() {
        let mut banner = banner();
        banner.http[0] =
            HttpListener { is_encrypted: true, requires_login: true, ..banner.http[0].clone() };
        let text = banner.to_string();
        assert!(text.contains("  http     https://127.0.0.1:9644\n"), "{text}");
        assert!(text.contains("curl -u USER https://127.0.0.1:9644/v3/"), "{text}");
    }

    #[test]
    fn a_controller_suggests_no_produce() {
        let mut banner = StartupBanner { serves_clients: false, ..banner() };
        let text = banner.to_string();
        let cluster = &banner.cluster_id;
        let line = format!("  try      curl http://127.0.0.1:9644/v3/clusters/{cluster}/quorum");
        assert!(text.contains(&line) && !text.contains("produce"), "{text}");
        banner.http.clear();
        assert!(!banner.to_string().contains("try"), "{banner}");
    }

    /// The suggested commands also work if the node listens on all interfaces.
    #[test]
    fn commands_work_on_this_machine() {
        let mut banner = banner();
        banner.listeners[0].1 = HostPort { host: String::new(), port: 9092 };
        banner.listeners.push(("BROKER".to_owned(), HostPort { host: "::1".into(), port: 9093 }));
        banner.http.clear();
        banner.start = StartupMode::Recovered { partitions: 12, waiting: 0 };
        let text = banner.to_string();
        for line in [
            "  kafka    PLAINTEXT://0.0.0.0:9092",
            "           BROKER://[::1]:9093",
            "  http     off (http.listeners is empty)",
            "  started  recovered 12 partitions in 31 ms",
            "  try      echo hi | milena topic produce hello -b 127.0.0.1:9092",
            "           milena topic consume hello -b 127.0.0.1:9092",
            "           milena config explain",
        ] {
            assert!(text.lines().any(|other| other == line), "{line}\n{text}");
        }
    }
}
