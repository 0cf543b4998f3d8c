//! Nodes with ACLs and an audit topic. Anonymous clients are super users; `alice` and `bob`
//! authenticate with [`PASSWORD`], over HTTP and SASL.

use std::net::TcpStream;
use std::process::{Command, Stdio};

use milena_auth::sasl::plain;
use milena_harness::command::{CommandLine, joining};
use milena_harness::milena;
use milena_harness::process::broker::{until, until_some};
use milena_harness::process::{Connection, Process};
use milena_harness::rest_client::{Reply, send_to};
use milena_harness::settings::{ANONYMOUS_ADMIN, AUTHORIZER, HTTP, SASL_LISTENERS};
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use serde_json::{Value, json};

use crate::security::login::{basic_auth, connect_sasl};

pub const PASSWORD: &str = "canary-password";
/// The user name that sends no credentials.
pub const ADMIN: &str = "";

const SETTINGS: [&str; 11] = [
    "http.authentication=optional",
    SASL_LISTENERS,
    HTTP,
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
     org.apache.kafka.common.security.plain.PlainLoginModule required \
     user_alice=\"canary-password\" user_bob=\"canary-password\";",
    AUTHORIZER,
    ANONYMOUS_ADMIN,
    "milena.audit.topic=audit",
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=2",
    "share.coordinator.state.topic.num.partitions=1",
];

pub struct AuditedNode {
    pub process: Process,
    pub directory: tempfile::TempDir,
    /// `/v3/clusters/ID`.
    pub base: String,
}

impl AuditedNode {
    pub fn start(settings: &[&str]) -> Self {
        Self::launch(Command::new(milena()), tempfile::tempdir().unwrap(), settings)
    }

    /// Starts another node of this cluster.
    pub fn grow(&self) -> Self {
        self.grow_with(&[], Stdio::inherit())
    }

    pub fn grow_with(&self, settings: &[&str], log: Stdio) -> Self {
        let mut command = joining(&self.process.address);
        command.stderr(log);
        Self::launch(command, tempfile::tempdir().unwrap(), settings)
    }

    pub fn restart(self) -> Self {
        self.process.kill();
        Self::launch(Command::new(milena()), self.directory, &[])
    }

    fn launch(command: Command, directory: tempfile::TempDir, settings: &[&str]) -> Self {
        let process = Process::launch(command, directory.path(), &[&SETTINGS, settings].concat());
        let mut node = Self { process, directory, base: String::new() };
        let clusters = node.call(ADMIN, "GET", "/v3/clusters", "").json();
        node.base = format!("/v3/clusters/{}", clusters["data"][0]["cluster_id"].as_str().unwrap());
        node
    }

    /// Sends a request without reading the response. Console paths get a form, others JSON.
    pub fn send(&self, login: (&str, &str), method: &str, path: &str, body: &str) -> TcpStream {
        let address = self.process.http.as_ref().unwrap();
        let login = if login.0 == ADMIN { String::new() } else { basic_auth(login.0, login.1) };
        let media = if path.starts_with("/console") { "x-www-form-urlencoded" } else { "json" };
        let headers = format!(
            "Host: {address}\r\n{login}Sec-Fetch-Site: same-origin\r\n\
             Content-Type: application/{media}\r\n"
        );
        send_to(address, &format!("{method} {path}"), &headers, body.as_bytes())
    }

    pub fn call(&self, user: &str, method: &str, path: &str, body: &str) -> Reply {
        Reply::read(self.send((user, PASSWORD), method, path, body))
    }

    /// Repeats a request of the super user, below the cluster's path, until it succeeds.
    pub fn administer(&self, path: &str, body: &Value) {
        let path = format!("{}{path}", self.base);
        until(&path, || self.call(ADMIN, "POST", &path, &body.to_string()).status < 300);
    }

    pub fn create(&self, topic: &str) {
        let new = json!({"topic_name": topic, "partitions_count": 1, "replication_factor": 1});
        self.administer("/topics", &new);
    }

    /// Adds an ACL, and waits until this node applies it.
    pub fn allow(&self, user: &str, operation: &str, kind: &str, name: &str) {
        let acl = json!({
            "resource_type": kind, "resource_name": name, "pattern_type": "LITERAL", "host": "*",
            "principal": format!("User:{user}"), "operation": operation, "permission": "ALLOW",
        });
        self.administer("/acls", &acl);
        self.until_acl(user, operation, name);
    }

    pub fn until_acl(&self, user: &str, operation: &str, name: &str) {
        let query = format!("principal=User:{user}&operation={operation}&resource_name={name}");
        let path = format!("{}/acls?{query}", self.base);
        until("the ACL", || self.call(ADMIN, "GET", &path, "").json()["data"][0].is_object());
    }

    /// The first thousand records of a topic's first partition.
    pub fn records(&self, topic: &str) -> Vec<Value> {
        let path = format!("{}/topics/{topic}/partitions/0/records?limit=1000", self.base);
        self.call(ADMIN, "GET", &path, "").json()["data"].as_array().cloned().unwrap_or_default()
    }

    pub fn events(&self) -> Vec<Value> {
        self.records("audit").iter().map(|record| record["value"]["data"].clone()).collect()
    }

    /// Waits for an audit event with these fields.
    pub fn until_event(&self, fields: &Value) -> Value {
        until_some(&fields.to_string(), || {
            let fields = fields.as_object().unwrap();
            let matches = |event: &Value| fields.iter().all(|(name, value)| event[name] == *value);
            self.events().into_iter().find(matches)
        })
    }

    pub fn metric(&self, series: &str) -> u64 {
        let page = self.call(ADMIN, "GET", "/metrics", "").body;
        page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok()).unwrap_or(0)
    }

    /// Sends the first message of a SASL mechanism, without reading the response.
    pub fn begin_sasl(&self, mechanism: &str, message: Vec<u8>) -> Connection {
        let mut connection = connect_sasl(&self.process, mechanism);
        connection.send(&SaslAuthenticateRequest { auth_bytes: message.into() }, 2);
        connection
    }

    pub fn connect_as(&self, user: &str) -> Connection {
        let mut connection = self.begin_sasl("PLAIN", plain::login(user, PASSWORD));
        assert!(connection.receive::<SaslAuthenticateRequest>(2).error_code.is_none());
        connection
    }
}

impl CommandLine for AuditedNode {
    fn command(&self, line: &str) -> Command {
        self.process.command(line)
    }
}
