//! A cluster migrates to TLS and authentication, and to another CA, node by node while records
//! flow.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;
use milena_harness::LOAD_PAUSE;
use milena_harness::background::Background;
use milena_harness::command::{milena_at, stdout_of};
use milena_harness::process::Process;
use milena_harness::process::broker::{in_parallel, until};
use milena_harness::process::cluster::{free_ports, voters_setting};
use milena_seeds::{is_long_run, quick_or_long};

const NODES: usize = 3;
const USERS: &str = "listener.name.sasl_ssl.plain.sasl.jaas.config=\
                     org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=\"node\" password=\"pw\" user_node=\"pw\" user_app=\"pw\";";

/// The configuration of a node. The cluster goes through the stages in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Plain,
    /// Clients can use either listener.
    BothListeners,
    /// Nodes use the encrypted listener too.
    EncryptedNodes,
    Encrypted,
}

struct ChangingCluster {
    /// The files for TLS, and the properties of clients.
    files: tempfile::TempDir,
    plain: Vec<u16>,
    encrypted: Vec<u16>,
    quorum: Vec<u16>,
    nodes: Vec<(tempfile::TempDir, Option<Process>)>,
}

impl ChangingCluster {
    /// The first of the trusted authorities certifies the nodes.
    fn start(authorities: &[&Authority], stage: Stage) -> Self {
        let files = tempfile::tempdir().unwrap();
        let trusted = files.path().join("trusted.pem");
        fs::write(files.path().join("plain"), "security.protocol=PLAINTEXT\n").unwrap();
        let login = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"app\" password=\"pw\";\n",
            trusted.display()
        );
        fs::write(files.path().join("encrypted"), login).unwrap();
        let mut ports = free_ports(3 * NODES);
        let (quorum, encrypted) = (ports.split_off(2 * NODES), ports.split_off(NODES));
        let nodes = (0..NODES).map(|_| (tempfile::tempdir().unwrap(), None)).collect();
        let mut cluster = Self { files, plain: ports, encrypted, quorum, nodes };
        cluster.certify(authorities[0]);
        cluster.trust(authorities);
        let settings: Vec<_> = (0..NODES).map(|at| cluster.settings(at, stage)).collect();
        in_parallel(cluster.nodes.iter_mut().zip(settings), |((directory, process), settings)| {
            *process = Some(launch(directory.path(), &settings));
        });
        cluster
    }

    /// Writes the keystore of all nodes.
    fn certify(&self, authority: &Authority) {
        let (hosts, lifetime) = (["127.0.0.1".to_owned()], Duration::from_secs(3600));
        let node = authority.certify_node(&hosts, SystemTime::now(), lifetime).unwrap();
        fs::write(self.files.path().join("node.pem"), node).unwrap();
    }

    /// Writes the truststore of all nodes and clients.
    fn trust(&self, authorities: &[&Authority]) {
        let text: String = authorities.iter().map(|one| one.certificate_pem()).collect();
        fs::write(self.files.path().join("trusted.pem"), text).unwrap();
    }

    fn settings(&self, at: usize, stage: Stage) -> Vec<String> {
        let file = |name: &str| self.files.path().join(name).display().to_string();
        let mut listeners = vec![format!("CONTROLLER://127.0.0.1:{}", self.quorum[at])];
        if stage != Stage::Encrypted {
            listeners.push(format!("PLAINTEXT://127.0.0.1:{}", self.plain[at]));
        }
        if stage != Stage::Plain {
            listeners.push(format!("SASL_SSL://127.0.0.1:{}", self.encrypted[at]));
        }
        let mut settings = vec![
            format!("node.id={}", at + 1),
            format!("listeners={}", listeners.join(",")),
            "listener.security.protocol.map=\
             CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL"
                .to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
            voters_setting(self.quorum.iter().map(|port| format!("127.0.0.1:{port}"))),
            "min.insync.replicas=2".to_owned(),
        ];
        if stage != Stage::Plain {
            settings.push(format!("ssl.keystore.location={}", file("node.pem")));
            settings.push(format!("ssl.truststore.location={}", file("trusted.pem")));
            settings.push("sasl.enabled.mechanisms=PLAIN".to_owned());
            settings.push(USERS.to_owned());
        }
        if stage >= Stage::EncryptedNodes {
            settings.push("inter.broker.listener.name=SASL_SSL".to_owned());
            settings.push("sasl.mechanism.inter.broker.protocol=PLAIN".to_owned());
        }
        settings
    }

    /// Restarts every node in this configuration, each once the one before it is in sync.
    fn advance(&mut self, stage: Stage, listener: &str) {
        for at in 0..NODES {
            let settings = self.settings(at, stage);
            let (directory, process) = &mut self.nodes[at];
            assert!(process.take().unwrap().stop().success());
            *process = Some(launch(directory.path(), &settings));
            let health = "cluster health --brokers 3 --voters 3";
            until("all nodes are well", || {
                self.milena(health, listener).output().unwrap().status.success()
            });
        }
    }

    /// Creates the topic of a listener, and waits until every broker knows it.
    fn create_topic(&self, listener: &str) {
        let create = format!("topic create {listener} --partitions 1 --replicas 3");
        stdout_of(&mut self.milena(&create, listener));
        for port in self.ports(listener) {
            let mut list = self.milena_via(&[*port], "topic list", listener);
            until("the topic is known", || stdout_of(&mut list).contains(listener));
        }
    }

    fn ports(&self, listener: &str) -> &[u16] {
        if listener == "plain" { &self.plain } else { &self.encrypted }
    }

    /// Builds a command that connects to the listener `plain` or `encrypted`.
    fn milena(&self, line: &str, listener: &str) -> Command {
        self.milena_via(self.ports(listener), line, listener)
    }

    fn milena_via(&self, ports: &[u16], line: &str, listener: &str) -> Command {
        let addresses: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let mut command = milena_at(&addresses.join(","), line);
        command.arg("--command-config").arg(self.files.path().join(listener));
        command
    }
}

fn launch(directory: &Path, settings: &[String]) -> Process {
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    Process::start(directory, &settings)
}

/// A producer and a consumer of the topic that has the name of their listener.
struct Traffic {
    producer: Child,
    consumer: Background,
    end: Sender<()>,
    writer: JoinHandle<usize>,
}

impl Traffic {
    fn start(cluster: &ChangingCluster, listener: &str) -> Self {
        cluster.create_topic(listener);
        let consumer =
            Background::spawn(&mut cluster.milena(&format!("topic consume {listener}"), listener));
        let mut producer = cluster.milena(&format!("topic produce {listener}"), listener);
        let mut producer = producer.stdin(Stdio::piped()).spawn().unwrap();
        let mut input = producer.stdin.take().unwrap();
        let (end, ended) = channel();
        let writer = std::thread::spawn(move || {
            let mut count = 0;
            while ended.recv_timeout(LOAD_PAUSE).is_err() {
                writeln!(input, "{count}").unwrap();
                count += 1;
            }
            count
        });
        Self { producer, consumer, end, writer }
    }

    /// Stops both, and checks that neither failed and that every record was read once, in order.
    fn finish(mut self) {
        self.end.send(()).unwrap();
        let count = self.writer.join().unwrap();
        assert!(self.producer.wait().unwrap().success());
        until("all records are read", || {
            self.consumer.ended().is_some() || self.consumer.stdout().matches('\n').count() >= count
        });
        assert_eq!(self.consumer.ended(), None, "the consumer goes on: {}", self.consumer.stderr());
        assert!(self.consumer.stdout().lines().eq((0..count).map(|number| number.to_string())));
    }
}

/// Enabling encryption must not require stopping the clients.
#[test]
fn a_cluster_is_encrypted_node_by_node() {
    let authority = Authority::create(SystemTime::now()).unwrap();
    let mut cluster = ChangingCluster::start(&[&authority], Stage::Plain);
    let plain = Traffic::start(&cluster, "plain");
    cluster.advance(Stage::BothListeners, "plain");
    let encrypted = Traffic::start(&cluster, "encrypted");
    cluster.advance(Stage::EncryptedNodes, "plain");
    plain.finish();
    cluster.advance(Stage::Encrypted, "encrypted");
    encrypted.finish();
}

/// Replacing the certificates of a lost CA must not require stopping the cluster.
#[test]
fn the_authority_changes_node_by_node() {
    let [old, new] = [(); 2].map(|()| Authority::create(SystemTime::now()).unwrap());
    let both = [&old, &new];
    // The quick tests skip the first round: the last one also mixes nodes that trust one CA or two.
    let mut cluster = ChangingCluster::start(&both[..quick_or_long(2, 1)], Stage::Encrypted);
    cluster.trust(&both);
    let traffic = Traffic::start(&cluster, "encrypted");
    if is_long_run() {
        cluster.advance(Stage::Encrypted, "encrypted");
    }
    cluster.certify(&new);
    cluster.advance(Stage::Encrypted, "encrypted");
    cluster.trust(&[&new]);
    cluster.advance(Stage::Encrypted, "encrypted");
    traffic.finish();
}
