//! Nodes that run with `--secure`, and clients of them.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use milena_client::client::{Client, ClientOptions};
use milena_client::connection::{Connection, ConnectionOptions, Transport};
use milena_client::settings::{ClientSettings, PropertiesFile};

use super::broker::until;
use super::cluster::free_ports;
use super::{serve, with_small_topics};
use crate::background::Background;
use crate::command::{CommandLine, milena_line, succeeded};
use crate::poll::LOAD_PAUSE;

/// A node whose ports stay the same when it restarts. Commands use its certificate.
pub struct SecureNode {
    process: Option<Background>,
    root: tempfile::TempDir,
    pub client_port: u16,
    pub node_port: u16,
    pub http_port: u16,
}

impl Default for SecureNode {
    fn default() -> Self {
        let [client_port, node_port, http_port] = free_ports(3)[..] else { unreachable!() };
        let root = tempfile::tempdir().unwrap();
        Self { root, client_port, node_port, http_port, process: None }
    }
}

impl SecureNode {
    /// The first node of a new cluster.
    pub fn founder(arguments: &[&str]) -> Self {
        let mut node = Self::default();
        node.start(&[&["--secure"], arguments].concat());
        node
    }

    /// The first node of a cluster at level 0 of `milena.version`: it was open before.
    pub fn founder_with_shared_identity() -> Self {
        Self::founder_that_was_open("milena.initial.version=0")
    }

    /// The first node of a cluster that was created with a setting, and without `--secure`.
    pub fn founder_that_was_open(setting: &str) -> Self {
        let mut node = Self::default();
        let listeners = "listeners=PLAINTEXT://127.0.0.1:0";
        node.start(&["--set", listeners, "--set", "http.listeners=", "--set", setting]);
        node.kill();
        node.start(&["--secure"]);
        node
    }

    /// Another node, which joins through this one.
    pub fn invite(&self, arguments: &[&str]) -> Self {
        let mut node = Self::default();
        node.start(&[&["--join", &self.token()], arguments].concat());
        node
    }

    /// A file in its data directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.root.path().join("data").join(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.file(name)).unwrap()
    }

    pub fn remove(&self, name: &str) {
        std::fs::remove_file(self.file(name)).unwrap();
    }

    /// The output of its latest run.
    pub fn log(&self) -> String {
        let process = self.process.as_ref().expect("a node that has run");
        process.stdout() + &process.stderr()
    }

    pub fn node_address(&self) -> String {
        format!("127.0.0.1:{}", self.node_port)
    }

    /// The command that runs it.
    pub fn serve(&self, arguments: &[&str]) -> Command {
        let (clients, nodes) = (self.client_port, self.node_address());
        let listeners = format!("listeners=SASL_SSL://127.0.0.1:{clients},NODES://{nodes}");
        let http = format!("http.listeners=https://127.0.0.1:{}", self.http_port);
        let mut command = serve(&self.file(""), &with_small_topics(&[&listeners, &http]));
        command.env("XDG_STATE_HOME", self.root.path()).args(arguments);
        command
    }

    /// Starts the node without waiting for it.
    pub fn launch(&mut self, arguments: &[&str]) {
        self.process = Some(Background::spawn(&mut self.serve(arguments)));
    }

    pub fn await_start(&mut self) {
        self.process.as_mut().unwrap().until_started();
    }

    pub fn start(&mut self, arguments: &[&str]) {
        self.launch(arguments);
        self.await_start();
    }

    /// Waits until the process ends by itself. Returns its output.
    pub fn await_exit(&mut self) -> String {
        self.process.as_mut().unwrap().exit_code();
        self.log()
    }

    /// Returns the output of a start that ends by itself.
    pub fn failed_start(&mut self, arguments: &[&str]) -> String {
        self.launch(arguments);
        self.await_exit()
    }

    pub fn kill(&mut self) {
        self.process.iter_mut().for_each(Background::kill);
    }

    pub fn try_token(&self, arguments: &[&str]) -> Output {
        milena_line("cluster token --log-dir").arg(self.file("")).args(arguments).output().unwrap()
    }

    pub fn token(&self) -> String {
        succeeded(self.try_token(&[])).trim().to_owned()
    }

    /// A command that authenticates with this file of the data directory.
    pub fn command_as(&self, properties: &str, line: &str) -> Command {
        let mut command = milena_line(line);
        command.arg("--command-config").arg(self.file(properties));
        command
    }

    pub fn output_as(&self, properties: &str, line: &str) -> Output {
        self.command_as(properties, line).output().unwrap()
    }

    pub fn succeeds_as(&self, properties: &str, line: &str) -> bool {
        self.output_as(properties, line).status.success()
    }

    /// Adds a user whose client settings are in `NAME.properties`.
    pub fn add_user(&self, name: &str) {
        let file = self.file(&format!("{name}.properties"));
        self.run(&format!("user add {name} --client-config={}", file.display()));
    }

    pub fn await_healthy(&self, brokers: usize, voters: usize) {
        self.until_success(&format!("cluster health --brokers {brokers} --voters {voters}"));
    }

    /// Waits until every node has a certificate of the CA with this generation, and no other CA or
    /// shared identity is accepted.
    pub fn await_ca(&self, generation: u64) {
        until("the certificates of all nodes", || {
            let status = self.report("cluster ca status");
            let is_done = |node: &serde_json::Value| {
                node["signed_by"] == generation && node["is_up_to_date"] == true
            };
            status["stage"] == "stable"
                && status["accepts_shared_identity"] == false
                && status["nodes"].as_array().unwrap().iter().all(is_done)
        });
    }

    /// Writes `NAME.properties`, which reach this node with this keystore.
    pub fn write_client(&self, name: &str, keystore: &str) {
        std::fs::write(self.file(&format!("{name}.pem")), keystore).unwrap();
        let properties = self.read("local.properties").replace("node.pem", &format!("{name}.pem"));
        std::fs::write(self.file(&format!("{name}.properties")), properties).unwrap();
    }

    /// Authenticates to this node's listener for clients.
    pub async fn client(&self, settings: &ClientSettings) -> Client {
        let transport =
            Transport { security: settings.security().unwrap(), ..Transport::default() };
        let options = ClientOptions::new(&format!("127.0.0.1:{}", self.client_port));
        Client::connect_over(options, transport).await.unwrap()
    }

    /// Connects to the listener for nodes with this keystore; `None` if that is rejected.
    pub async fn connect_with(&self, keystore: &str) -> Option<Connection> {
        self.write_client("probe", keystore);
        let file = PropertiesFile { profile: None, path: self.file("probe.properties") };
        let security = ClientSettings::read(file).unwrap().security().unwrap();
        let transport = Transport { security, ..Transport::default() };
        let options = ConnectionOptions::default();
        Connection::open_over(&self.node_address(), options, &transport).await.ok()
    }
}

impl CommandLine for SecureNode {
    fn command(&self, line: &str) -> Command {
        self.command_as("local.properties", line)
    }
}

/// `milena topic produce` with records that keep coming.
pub struct SteadyProducer {
    process: Child,
    is_over: Arc<AtomicBool>,
    feeder: JoinHandle<usize>,
}

impl SteadyProducer {
    /// Creates the topic, and returns once it has records.
    pub fn start(node: &SecureNode, properties: &str, topic: &str, replicas: usize) -> Self {
        node.run(&format!("topic create {topic} --partitions 3 --replicas {replicas}"));
        let mut command = node.command_as(properties, &format!("topic produce {topic}"));
        let mut process = command.stdin(Stdio::piped()).spawn().unwrap();
        let mut input = process.stdin.take().unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_over);
        let feeder = std::thread::spawn(move || {
            let mut sent = 0;
            while !flag.load(Ordering::Relaxed) && writeln!(input, "{sent}").is_ok() {
                sent += 1;
                std::thread::sleep(LOAD_PAUSE);
            }
            sent
        });
        // The node may not know the topic yet.
        node.until_outcome(&format!("topic consume {topic} -e"), |it| {
            it.status.success() && !it.stdout.is_empty()
        });
        Self { process, is_over, feeder }
    }

    /// Checks that every record was acknowledged, and is in the topic once.
    pub fn finish(mut self, node: &SecureNode, topic: &str) {
        self.is_over.store(true, Ordering::Relaxed);
        let sent = self.feeder.join().unwrap();
        assert!(self.process.wait().unwrap().success(), "a record was not acknowledged");
        let read = node.run(&format!("topic consume {topic} -e"));
        let mut read: Vec<usize> = read.lines().map(|line| line.parse().unwrap()).collect();
        read.sort_unstable();
        assert_eq!(read, (0..sent).collect::<Vec<_>>());
    }
}
