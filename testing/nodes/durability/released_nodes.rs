//! Nodes, clusters and buckets of every release open whole after a full stop.
//!
//! `testing/upgrade/record_releases.py` made the archives in `fixtures/releases`. Their names are
//! `RELEASE-SHAPE-END-LEVEL`. A cluster has three dedicated controllers and three brokers. It is
//! secure unless 0.1.0 has formed it, which had neither users nor share groups. From level 3 on,
//! there is a bucket. To the nodes, the machine has restarted and their addresses have changed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_harness::background::Background;
use milena_harness::command::{
    CommandLine, assert_contains, milena_at, milena_line, stdout, stdout_of,
};
use milena_harness::files::{files_ending, unpack};
use milena_harness::process::broker::until;
use milena_harness::process::cluster::{FindBy, NodeLayout};
use milena_harness::process::serve;
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER};
use milena_seeds::quick_or_long;
use serde_json::{Value, json};

/// The archives keep ageing, and their offsets must not expire.
const SETTINGS: [&str; 2] =
    ["offsets.retention.minutes=2000000000", "milena.tier.upload.interval.ms=200"];
const CONTROLLERS: usize = 3;
const NODES: usize = 6;

#[test]
fn directories_of_0_1_0_open_whole() {
    check_release("0.1.0", "node-stopped-0");
}

#[test]
fn directories_of_0_2_0_open_whole() {
    check_release("0.2.0", "node-stopped-0");
}

#[test]
fn directories_of_0_3_0_open_whole() {
    check_release("0.3.0", "node-killed-3");
}

#[test]
fn directories_of_0_4_0_open_whole() {
    check_release("0.4.0", "node-stopped-4");
}

#[test]
fn directories_of_0_5_0_open_whole() {
    check_release("0.5.0", "cluster-killed-5");
}

#[test]
fn directories_of_0_6_0_open_whole() {
    check_release("0.6.0", "node-killed-6");
}

#[test]
fn directories_of_0_7_0_open_whole() {
    check_release("0.7.0", "node-killed-7");
}

/// The quick tests open one archive that a release has begun, and the long tests all.
fn check_release(release: &str, quick: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../testing/nodes/fixtures/releases");
    let name = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().replace(".tar.gz", "");
    let mut all: Vec<String> = files_ending(&folder, ".tar.gz").iter().map(name).collect();
    all.retain(|name| name.starts_with(release));
    for case in ["node-killed", "node-stopped", "cluster-killed", "cluster-stopped"] {
        let prefix = format!("{release}-{case}");
        assert!(all.iter().any(|name| name.starts_with(&prefix)), "{prefix} is not recorded");
    }
    for name in quick_or_long(vec![format!("{release}-{quick}")], all) {
        println!("opening {name}");
        let archive = Archive(name);
        check_upgrade(&archive);
        if archive.has_bucket() {
            check_restore(&archive);
        }
    }
}

fn check_upgrade(archive: &Archive) {
    let mut cluster = UnpackedCluster::upgrade(archive);
    cluster.until_level(json!((archive.level() > 0).then(|| archive.level().max(6))));
    cluster.check_contents(0);

    cluster.run_with_input("topic produce orders", "30\n");
    assert_eq!(cluster.run("topic consume orders --group billing --count 1"), "10\n");
    if archive.has_users() {
        assert_eq!(cluster.run("topic consume orders --share workers --count 1"), "9\n");
    }
    cluster.run("cluster features upgrade --all");
    // The kill interrupts whatever the new levels have begun.
    cluster.restart();
    cluster.until_level(cluster.milena_version()["supported"]["max"].clone());
    cluster.check_contents(1);
    if archive.has_bucket() {
        cluster.until_success("tier flush");
        stdout_of(&mut milena_line(&format!("tier verify {}", cluster.bucket_url())));
    }
}

fn check_restore(archive: &Archive) {
    let cluster = UnpackedCluster::restore(archive);
    cluster.check_backed_up_contents(0);
    // The bucket of 0.3.0 has no share groups.
    if archive.level() > 3 {
        assert_eq!(cluster.committed("workers"), 9);
    }
    cluster.until_level(cluster.milena_version()["supported"]["max"].clone());
}

/// The name of an archive.
struct Archive(String);

impl Archive {
    fn level(&self) -> i16 {
        self.0.rsplit('-').next().unwrap().parse().unwrap()
    }

    fn is_cluster(&self) -> bool {
        self.0.contains("-cluster-")
    }

    fn has_users(&self) -> bool {
        !self.0.starts_with("0.1.0")
    }

    fn is_secure(&self) -> bool {
        self.is_cluster() && self.has_users()
    }

    fn has_bucket(&self) -> bool {
        self.level() >= 3
    }
}

/// The nodes of an archive. Commands go to the last one, which is a broker, as a super user.
struct UnpackedCluster<'a> {
    processes: Vec<Background>,
    archive: &'a Archive,
    /// The data directory and the settings of each node.
    nodes: Vec<(PathBuf, Vec<String>)>,
    address: String,
    root: tempfile::TempDir,
}

impl<'a> UnpackedCluster<'a> {
    fn upgrade(archive: &'a Archive) -> Self {
        let mut cluster = Self::unpack(archive);
        if !archive.is_cluster() {
            cluster.add_single_node("1");
        } else if archive.is_secure() {
            cluster.add_secure_nodes();
        } else {
            cluster.add_open_nodes();
        }
        cluster.restart();
        cluster
    }

    /// Starts one new node on the bucket.
    fn restore(archive: &'a Archive) -> Self {
        let mut cluster = Self::unpack(archive);
        cluster.add_single_node("restored");
        let url = cluster.bucket_url();
        let line = format!("restore {url} --fence-old-cluster --undated-offsets keep --log-dir");
        stdout_of(milena_line(&line).arg(cluster.broker_directory()));
        cluster.start();
        cluster
    }

    fn unpack(archive: &'a Archive) -> Self {
        let root = unpack(&format!("releases/{}", archive.0));
        Self { processes: Vec::new(), archive, nodes: Vec::new(), address: String::new(), root }
    }

    fn add_single_node(&mut self, directory: &str) {
        let layout = NodeLayout::on_loopback(1..=1, 1..=1).unwrap().remove(0);
        let settings = match self.archive.is_secure() {
            true => vec![secure_listeners(&layout)],
            false => {
                let listeners =
                    format!("listeners=PLAINTEXT://{}", layout.broker.as_ref().unwrap());
                vec![listeners, AUTHORIZER.to_owned(), ANONYMOUS_ADMIN.to_owned()]
            }
        };
        self.add_node(directory, &layout, settings);
    }

    fn add_secure_nodes(&mut self) {
        // Each node has both listeners.
        let layouts = NodeLayout::on_loopback(1..=NODES, 1..=NODES).unwrap();
        let voters = FindBy::BootstrapServers.setting_for(&layouts[..CONTROLLERS]);
        for (index, layout) in layouts.iter().enumerate() {
            let role = if index < CONTROLLERS { "controller" } else { "broker" };
            let (id, role) = (format!("node.id={}", layout.id), format!("process.roles={role}"));
            let settings = vec![id, role, secure_listeners(layout), voters.clone()];
            self.add_node(&layout.id.to_string(), layout, settings);
        }
    }

    fn add_open_nodes(&mut self) {
        let layouts = NodeLayout::on_loopback(CONTROLLERS + 1..=NODES, 1..=CONTROLLERS).unwrap();
        let voters = FindBy::Voters.setting_for(&layouts);
        for layout in &layouts {
            self.add_node(&layout.id.to_string(), layout, layout.settings(&[&voters]));
        }
    }

    fn add_node(&mut self, directory: &str, layout: &NodeLayout, mut settings: Vec<String>) {
        if self.archive.has_bucket() {
            settings.push(format!("milena.tier.url={}", self.bucket_url()));
            settings.push("milena.tier.new.topics=false".to_owned());
        }
        self.nodes.push((self.root.path().join(directory), settings));
        self.address = layout.broker.clone().unwrap_or_default();
    }

    fn start(&mut self) {
        for (directory, own) in &self.nodes {
            let settings: Vec<&str> = own.iter().map(String::as_str).chain(SETTINGS).collect();
            let mut command = serve(directory, &settings);
            command.env("XDG_STATE_HOME", self.root.path());
            command.args(self.archive.is_secure().then_some("--secure"));
            self.processes.push(Background::spawn(&mut command));
        }
        self.processes.iter_mut().for_each(Background::until_started);
    }

    /// Kills all nodes, starts them, and waits until the cluster is healthy.
    fn restart(&mut self) {
        self.processes.clear();
        self.start();
        let count = if self.archive.is_cluster() { CONTROLLERS } else { 1 };
        self.until_success(&format!("cluster health --brokers {count} --voters {count}"));
    }

    fn bucket_url(&self) -> String {
        format!("file://{}/bucket", self.root.path().display())
    }

    fn broker_directory(&self) -> &Path {
        &self.nodes.last().unwrap().0
    }

    fn milena_version(&self) -> Value {
        let features = self.json("cluster features");
        let mut features = features.as_array().unwrap().iter();
        features.find(|it| it["name"] == "milena.version").unwrap().clone()
    }

    /// Above level 0, each node of a secure cluster must get its own identity too.
    fn until_level(&self, level: Value) {
        until(&format!("level {level}"), || self.milena_version()["finalized"] == level);
        if self.archive.is_secure() && !level.is_null() {
            until("the shared identity is rejected", || {
                self.report("cluster ca status")["accepts_shared_identity"] == false
            });
        }
    }

    /// Checks what was recorded, after `added` more orders were written and read.
    fn check_contents(&self, added: i64) {
        self.check_backed_up_contents(added);
        // Its timeout would take a minute, because a node does not trust a clock that is far ahead
        // of its last write.
        until("the end of the open transaction", || {
            self.output("txn abort billing --yes");
            stdout(&self.output("topic consume payments -e --committed")).contains("behind")
        });
        assert_eq!(self.run("topic consume payments -e --committed"), "committed\nbehind\n");
        assert_eq!(
            self.run("topic consume payments -e --uncommitted"),
            "committed\naborted\nopen\nbehind\n"
        );
        assert_eq!(self.committed("copier"), 20, "only the first transaction has committed");
        if self.archive.has_users() {
            assert_eq!(self.committed("workers"), 9 + added);
        }
    }

    /// If there is a bucket, only it has the orders below 20.
    fn check_backed_up_contents(&self, added: i64) {
        let orders: String = (5..30 + added).map(|number| format!("{number}={number},")).collect();
        let read = "topic consume orders -e -f %o=%s,";
        assert_eq!(self.until_outcome(read, |it| it.status.success()), orders);
        let topics = self.json("topic list");
        let names: Vec<&Value> = topics.as_array().unwrap().iter().map(|it| &it["name"]).collect();
        assert_eq!(json!(names), json!(["orders", "payments", "secrets"]));
        self.assert_prints("topic describe secrets", &["max.message.bytes = 4321"]);
        let offsets = ["billing", "orders", "my-group", "payments"].map(|it| self.committed(it));
        assert_eq!(offsets, [10 + added, 11, 12, 13]);
        if self.archive.has_users() {
            self.assert_prints("user list", &["app "]);
            let acls = self.run("acl list");
            let acls: Vec<&str> = acls.split_whitespace().collect();
            let expected = ["TOPIC * User:app ALLOW ALL", "TOPIC secrets User:app DENY ALL"];
            assert_contains(&acls.join(" "), &expected);
        }
        if self.archive.is_secure() {
            let user = self.user();
            assert_eq!(user.run(read), orders);
            user.assert_fails("topic consume secrets -e", &["TOPIC_AUTHORIZATION_FAILED"]);
        }
    }

    fn committed(&self, group: &str) -> i64 {
        let line = format!("group describe {group} --json");
        let described = self.until_outcome(&line, |it| it.status.success());
        let described: Value = serde_json::from_str(&described).unwrap();
        described["partitions"][0]["committed"].as_i64().unwrap_or(-1)
    }

    /// The user `app` with its old password, which trusts the CA in the broker's directory.
    fn user(&self) -> User {
        let properties = format!(
            "bootstrap.servers={}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"app\" password=\"secret-of-app\";\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={}\n",
            self.address,
            self.broker_directory().join("authority.pem").display()
        );
        let file = self.root.path().join("app.properties");
        fs::write(&file, properties).unwrap();
        User(file)
    }
}

impl CommandLine for UnpackedCluster<'_> {
    fn command(&self, line: &str) -> Command {
        match self.archive.is_secure() {
            true => User(self.broker_directory().join("local.properties")).command(line),
            false => milena_at(&self.address, line),
        }
    }
}

/// A client configuration file.
struct User(PathBuf);

impl CommandLine for User {
    fn command(&self, line: &str) -> Command {
        let mut command = milena_line(line);
        command.arg("--command-config").arg(&self.0);
        command
    }
}

fn secure_listeners(layout: &NodeLayout) -> String {
    let [clients, nodes] = [&layout.broker, &layout.controller].map(|it| it.as_ref().unwrap());
    format!("listeners=SASL_SSL://{clients},NODES://{nodes}")
}
