//! Two nodes that accept every kind of credential. The tests administer them through a plaintext
//! listener of the first, as the super user `ANONYMOUS`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_harness::command::joining;
use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::until;
use milena_harness::settings::AUTHORIZER;
use milena_protocol::api::create_delegation_token::CreateDelegationTokenRequest;
use serde_json::{Value, json};

use super::issuers::{CertificateAuthority, SigningKey, tomorrow};
use super::wire::{Kafka, Login};

/// What issues the credentials of one user.
pub struct Issuers {
    pub ca: CertificateAuthority,
    pub signing_key: SigningKey,
}

pub struct TestCluster {
    pub nodes: Vec<Process>,
    /// The issuers for `alice`, whose access ends.
    pub alice: Issuers,
    /// The issuers for `bob`, whose access must not.
    pub bob: Issuers,
    directory: tempfile::TempDir,
}

impl TestCluster {
    pub fn start() -> Self {
        Self::start_with_crl(false)
    }

    /// With `has_crl` the nodes read the revocation list in the file `crl.pem`.
    pub fn start_with_crl(has_crl: bool) -> Self {
        let issuers = |name| Issuers {
            ca: CertificateAuthority::new(name),
            signing_key: SigningKey::new(name),
        };
        let directory = tempfile::tempdir().unwrap();
        let (alice, bob) = (issuers("for-alice"), issuers("for-bob"));
        let mut cluster = Self { nodes: Vec::new(), alice, bob, directory };
        cluster.write("keystore.pem", &cluster.bob.ca.issue("localhost", tomorrow()));
        cluster.trust(&[&cluster.alice.ca, &cluster.bob.ca]);
        cluster.publish_keys(&[&cluster.alice.signing_key, &cluster.bob.signing_key]);
        if has_crl {
            cluster.write("crl.pem", &cluster.alice.ca.revocation_list(false));
        }
        cluster.add_node();
        cluster.add_node();
        cluster
    }

    fn add_node(&mut self) {
        let file = |name| self.file(name).display().to_string();
        let settings = [
            "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
            "http.listeners=https://127.0.0.1:0",
            AUTHORIZER,
            "super.users=User:ANONYMOUS;User:admin",
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "delegation.token.secret.key=Xq3vT8nLw1ZbK6dYp0RsJ4mHc9GfE2uA7oNi5BtV",
            &format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", file("keys.json")),
            "sasl.oauthbearer.expected.issuer=issuer",
            "sasl.oauthbearer.expected.audience=kafka",
            "sasl.oauthbearer.clock.skew.seconds=0",
            &format!("ssl.keystore.location={}", file("keystore.pem")),
            &format!("ssl.truststore.location={}", file("truststore.pem")),
            "ssl.client.auth=required",
            "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
            // The first member of a group waits in its JoinGroup.
            "group.initial.rebalance.delay.ms=600000",
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
        ];
        let crl = format!("milena.ssl.crl.location={}", file("crl.pem"));
        let crl = self.file("crl.pem").exists().then_some(crl.as_str());
        let settings: Vec<&str> = settings.iter().copied().chain(crl).collect();
        let first = self.nodes.first();
        let command = first.map_or_else(|| Command::new(milena()), |it| joining(&it.address));
        let directory = self.file(&format!("node-{}", self.nodes.len()));
        self.nodes.push(Process::launch(command, &directory, &settings));
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces a file at once.
    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.file("new"), text).unwrap();
        fs::rename(self.file("new"), self.file(name)).unwrap();
    }

    pub fn trust(&self, authorities: &[&CertificateAuthority]) {
        let certificates: String = authorities.iter().map(|ca| ca.certificate_pem()).collect();
        self.write("truststore.pem", &certificates);
    }

    pub fn publish_keys(&self, keys: &[&SigningKey]) {
        let keys: Vec<Value> = keys.iter().map(|key| key.web_key()).collect();
        self.write("keys.json", &json!({ "keys": keys }).to_string());
    }

    /// Runs a command of `milena`, which must succeed, and returns what it printed.
    pub fn run(&self, line: &str) -> String {
        self.nodes[0].run(line)
    }

    /// As [`Self::run`], authenticated with a password, through the second node.
    pub fn run_as(&self, login: &Login, line: &str) -> String {
        let Login::Password { user, password } = login else { panic!("not a password") };
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required \
             username=\"{user}\" password=\"{password}\";\n"
        );
        self.write("client.properties", &properties);
        let (address, file) = (&self.nodes[1].listeners["SASL_PLAINTEXT"], "client.properties");
        self.run(&format!("{line} -b {address} --command-config {}", self.file(file).display()))
    }

    /// Adds a SCRAM user, and waits until every node knows it.
    pub fn add_user(&self, user: &str) -> Login {
        let added = self.run(&format!("user add {user} --generate --json"));
        let login = password_in(user, &added);
        self.until_every_node_lists("user list", user);
        login
    }

    /// Creates a delegation token as this user, and waits until every node knows it.
    pub fn create_token(&self, owner: &Login) -> Login {
        let mut connection = Kafka::open(&self.nodes[1], owner).unwrap();
        let token = connection.call(&CreateDelegationTokenRequest::default(), 3).unwrap();
        assert!(token.error_code.is_none(), "{token:?}");
        let (id, secret) = (token.token_id.to_string(), BASE64.encode(&*token.hmac));
        let login = Login::DelegationToken { id, secret };
        for node in &self.nodes {
            until("the node knows the token", || Kafka::open(node, &login).is_some());
        }
        login
    }

    /// Waits until the output of a command contains a text, whichever node it goes to.
    pub fn until_every_node_lists(&self, line: &str, text: &str) {
        for node in &self.nodes {
            until(text, || node.run(line).contains(text));
        }
    }
}

/// The generated password in the JSON output of `milena user`.
pub fn password_in(user: &str, output: &str) -> Login {
    let output: Value = serde_json::from_str(output).unwrap();
    let password = output["password"].as_str().unwrap().to_owned();
    Login::Password { user: user.to_owned(), password }
}
