//! ACLs on a running node: an administrator sets them with `milena acl` and over HTTP, and they are
//! enforced for authenticated users.

use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::process::cluster::free_ports;
use milena_harness::rest_client::Rest;
use serde_json::{Value, json};

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const USERS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
                     org.apache.kafka.common.security.plain.PlainLoginModule required \
                     user_alice=\"pw\" user_bob=\"pw\";";
const SETTINGS: &[&str] = &[
    "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms=PLAIN",
    USERS,
    AUTHORIZER,
    "super.users=User:ANONYMOUS",
];

/// A node with an administrator, who need not authenticate, and the users alice and bob.
struct GuardedNode {
    directory: tempfile::TempDir,
    process: Process,
}

impl GuardedNode {
    fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a node with additional settings.
    fn start_with(more: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("data")).unwrap();
        let process = Self::serve(&directory, more);
        Self { directory, process }
    }

    fn serve(directory: &tempfile::TempDir, more: &[&str]) -> Process {
        let mut command = Command::new(milena());
        command.stderr(fs::File::create(directory.path().join("log")).unwrap());
        Process::launch(command, &directory.path().join("data"), &[SETTINGS, more].concat())
    }

    fn restart(self) -> Self {
        let Self { directory, process } = self;
        process.kill();
        let process = Self::serve(&directory, &[]);
        Self { directory, process }
    }

    /// Runs a command as the administrator.
    fn run(&self, line: &str) -> Output {
        let mut command = Command::new(milena());
        command.args(line.split(' ')).args(["--bootstrap", &self.process.address]);
        command.stdin(Stdio::null()).output().unwrap()
    }

    /// Runs an administrator's command that must succeed, and returns its output.
    fn out(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", complaint(&output));
        String::from_utf8(output.stdout).unwrap()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(line)).unwrap()
    }

    /// Runs a command as a user, with this standard input.
    fn run_as(&self, user: &str, line: &str, input: &str) -> Output {
        let mut child = Command::new(milena())
            .args(line.split(' '))
            .args(["--bootstrap", &self.process.listeners["SASL_PLAINTEXT"]])
            .arg("--command-config")
            .arg(self.properties(user))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // A command that is denied may exit before it has read anything.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        child.wait_with_output().unwrap()
    }

    fn properties(&self, user: &str) -> PathBuf {
        let path = self.directory.path().join(format!("{user}.properties"));
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"{user}\" password=\"pw\";\n"
        );
        fs::write(&path, properties).unwrap();
        path
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }
}

fn complaint(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn is_allowed(permissions: &Value, operation: &str) -> bool {
    let mut permissions = permissions.as_array().unwrap().iter();
    permissions.find(|right| right["operation"] == operation).unwrap()["is_allowed"] == true
}

/// A user can do exactly what the ACLs allow, also after the node restarts.
#[test]
fn users_may_do_what_entries_allow() {
    const PRODUCE: &str = "topic produce orders";
    const CONSUME: &str = "topic consume orders --group billing -o beginning -c 1";
    let node = GuardedNode::start();
    node.out("topic create orders");
    assert!(node.out("acl list").contains("`milena acl add`"));
    let rejected = node.run_as("alice", PRODUCE, "1\n");
    assert!(!rejected.status.success());
    assert!(complaint(&rejected).contains("`milena acl add`"), "{}", complaint(&rejected));

    node.out("acl add alice --producer --topic orders");
    node.out("acl add bob --consumer --topic ord --group bill --prefixed");
    let produced = node.run_as("alice", PRODUCE, "1\n");
    assert!(produced.status.success(), "{}", complaint(&produced));
    let consumed = node.run_as("bob", CONSUME, "");
    assert_eq!(String::from_utf8_lossy(&consumed.stdout), "1\n", "{}", complaint(&consumed));
    assert!(!node.run_as("alice", CONSUME, "").status.success());
    assert!(!node.run_as("bob", "acl list", "").status.success());

    let node = node.restart();
    let entries = node.json("acl list --topic orders --json");
    assert_eq!(entries.as_array().unwrap().len(), 5, "{entries}");
    assert!(node.run_as("alice", PRODUCE, "2\n").status.success());
    node.out("acl remove alice --producer --topic orders");
    assert!(!node.run_as("alice", PRODUCE, "3\n").status.success());
    let error = complaint(&node.run("acl remove alice --producer --topic orders"));
    assert!(error.contains("no matching ACLs"), "{error}");
}

/// The check reports the same decision that the node makes, and the ACL responsible for it.
#[test]
fn check_says_who_may_do_what_and_why() {
    let node = GuardedNode::start();
    node.out("acl add alice read write --topic orders");
    node.out("acl add * write --topic ord --prefixed --deny");
    let permissions = node.json("acl check alice --topic orders --json");
    assert!(
        is_allowed(&permissions, "READ") && is_allowed(&permissions, "DESCRIBE"),
        "{permissions}"
    );
    assert!(
        !is_allowed(&permissions, "WRITE") && !is_allowed(&permissions, "DELETE"),
        "{permissions}"
    );
    assert_eq!(
        node.out("acl check alice write --topic orders"),
        "RESOURCE  NAME    PRINCIPAL   OPERATION  ALLOWED  RULE\n\
         TOPIC     orders  User:alice  WRITE      no       \
         DENY User:* WRITE on TOPIC:PREFIXED:ord from *\n\
         \nTo allow WRITE on TOPIC orders:\n  remove DENY User:* WRITE on TOPIC:PREFIXED:ord\n"
    );
    let all = node.out("acl check --topic orders");
    assert!(all.contains("User:ANONYMOUS") && all.contains("super user"), "{all}");
    assert!(all.contains("every other user"), "{all}");
}

/// A forwarded request must not run with the permissions of the forwarding broker.
#[test]
fn forwarded_changes_are_decided_for_their_client() {
    let quorum = free_ports(1)[0];
    let voters = format!("controller.quorum.voters=1@127.0.0.1:{quorum}");
    let listeners = format!("{},CONTROLLER://127.0.0.1:{quorum}", SETTINGS[0]);
    let controllers = "controller.listener.names=CONTROLLER";
    let controller = GuardedNode::start_with(&["node.id=1", &listeners, controllers, &voters]);
    let broker =
        GuardedNode::start_with(&["node.id=2", "process.roles=broker", controllers, &voters]);
    controller.out("acl add alice create --topic orders");
    let rejected = broker.run_as("alice", "topic create secrets", "");
    assert!(complaint(&rejected).contains("`milena acl add`"), "{}", complaint(&rejected));
    let rejected = broker.run_as("alice", "acl add alice all --topic *", "");
    assert!(complaint(&rejected).contains("`milena acl add`"), "{}", complaint(&rejected));
    let created = broker.run_as("alice", "topic create orders", "");
    assert!(created.status.success(), "{}", complaint(&created));
    assert_eq!(broker.json("topic list --json").as_array().unwrap().len(), 1);
}

/// The log names the user and request of each denial, and the user who changed an ACL. A client
/// that repeats a denied request must not fill the disk with log lines.
#[test]
fn denials_and_changes_are_in_the_log() {
    let node = GuardedNode::start();
    node.out("cluster loggers set milena_broker::security=info");
    node.out("acl add alice read --topic orders");
    for _ in 0..3 {
        assert!(!node.run_as("bob", "acl list", "").status.success());
    }
    node.out("acl remove alice");
    until("the changes are logged", || node.log().contains("removed"));
    let log = node.log();
    let lines = |part: &str| log.lines().filter(|line| line.contains(part)).collect::<Vec<_>>();
    assert_eq!(lines("denied").len(), 1, "{log}");
    for part in ["User:bob", "127.0.0.1", "DESCRIBE", "CLUSTER:LITERAL:kafka-cluster"] {
        assert!(lines("denied")[0].contains(part), "{part}: {log}");
    }
    let change = "ALLOW User:alice READ on TOPIC:LITERAL:orders from *";
    assert_eq!(lines(change).len(), 2, "{log}");
    assert!(lines(change).iter().all(|line| line.contains("User:ANONYMOUS")), "{log}");
    assert!(!log.contains("pw"), "{log}");
}

/// Auditors need not collect the logs of all nodes, and also see what a user did over HTTP.
#[test]
fn the_audit_topic_has_denials_and_changes() {
    let node = GuardedNode::start_with(&[
        "milena.audit.topic=audit",
        "http.listeners=http://127.0.0.1:0",
        "http.authentication=optional",
    ]);
    node.out("acl add alice create --topic orders");
    assert!(node.run_as("alice", "topic create orders", "").status.success());
    assert!(!node.run_as("bob", "topic produce orders", "1\n").status.success());
    node.out("topic delete orders");
    let mut events = Vec::<Value>::new();
    until("the topic has the last change", || {
        let read = node.run("topic consume audit --exit");
        let read = String::from_utf8(read.stdout).unwrap();
        events = read.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        events.iter().any(|event| event["change"] == "deleted")
    });
    let output = |event: &Value| {
        let fields = ["event", "principal", "host", "api", "resource"];
        fields.map(|field| event[field].as_str().unwrap_or_default().to_owned())
    };
    let output: Vec<_> = events.iter().map(output).collect();
    let orders = "TOPIC:LITERAL:orders";
    for (event, user, api) in [
        ("changed", "User:ANONYMOUS", "CreateAcls"),
        ("changed", "User:alice", "CreateTopics"),
        ("denied", "User:bob", "Metadata"),
        ("changed", "User:ANONYMOUS", "DeleteTopics"),
    ] {
        let expected = [event, user, "127.0.0.1", api, orders].map(str::to_owned);
        assert!(output.contains(&expected), "{expected:?}: {events:?}");
    }
}

/// Tools for Confluent's API can manage ACLs.
#[test]
fn entries_are_managed_over_http() {
    let rest = Rest::start_with(&[
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
        "http.authentication=optional",
    ]);
    let entry = |principal: &str, operation: &str| {
        json!({
            "resource_type": "TOPIC", "resource_name": "a b", "pattern_type": "PREFIXED",
            "principal": principal, "host": "*", "operation": operation, "permission": "ALLOW",
        })
    };
    let created = rest.call("POST", &rest.at("/acls"), &entry("User:a", "READ").to_string());
    assert_eq!((created.status, &*created.body), (201, ""));
    let location = created.header("location").unwrap().to_owned();
    let batch = json!({ "data": [entry("User:a", "WRITE"), entry("User:b", "WRITE")] });
    assert_eq!(rest.call("POST", &rest.at("/acls:batch"), &batch.to_string()).status, 204);

    let only = location.split_once("/v3").unwrap().1;
    let (status, found) = rest.get(&format!("/v3{only}"));
    assert_eq!((status, found["data"].as_array().unwrap().len()), (200, 1), "{found}");
    let acl = &found["data"][0];
    assert_eq!(acl["metadata"]["self"], *location);
    for (field, value) in entry("User:a", "READ").as_object().unwrap() {
        assert_eq!(acl[field], *value, "{field}");
    }
    let matching = rest.at("/acls?resource_type=topic&resource_name=a%20bc&pattern_type=MATCH");
    assert_eq!(rest.get(&matching).1["data"].as_array().unwrap().len(), 3);

    let some = "resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY&principal=User:a";
    let deleted = rest.call("DELETE", &rest.at(&format!("/acls?{some}")), "");
    assert_eq!(deleted.status, 200);
    assert_eq!(deleted.json()["data"].as_array().unwrap().len(), 2);
    assert_eq!(rest.get(&rest.at("/acls")).1["data"].as_array().unwrap().len(), 1);
    let senseless = entry("alice", "READ").to_string();
    assert_eq!(rest.call("POST", &rest.at("/acls"), &senseless).status, 400);
}
