//! Suite `tokens`: `kafka-delegation-tokens`, and clients that authenticate with its tokens.

use std::path::Path;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::ports::free_port;
use milena_programs::program::ExternalProgram;
use serde_json::json;

use super::classes::{CONFIGS, DELEGATION_TOKENS, TOPICS};
use super::java;
use super::server::{TestTarget, TestedBroker};
use super::tools::KafkaToolSession;

/// How long franz-go may take.
const LIMIT: Duration = Duration::from_secs(60);

pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(place)?;
    let go = packages::go_program(place, "logins")?;
    let port = free_port()?;
    let listeners = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{}",
        free_port()?
    );
    let settings = [
        listeners.as_str(),
        "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
        "delegation.token.secret.key=shared by all nodes",
    ];
    let target = TestTarget { place, broker: TestedBroker::Milena };
    let server = target.start_with("tokens", &settings)?;
    let scratch = place.scratch("tokens-files")?;
    let add = "SCRAM-SHA-256=[password=secret]";
    let user = ["--entity-type", "users", "--entity-name", "alice", "--alter", "--add-config", add];
    let admin = KafkaToolSession::new(tools.clone(), server.address(), scratch.path(), checks);
    admin.run(CONFIGS, &user)?;
    let address = format!("127.0.0.1:{port}");
    let mut session = KafkaToolSession::new(tools, &address, scratch.path(), checks);
    session.delegation_tokens(&go)
}

impl KafkaToolSession<'_> {
    fn delegation_tokens(&mut self, go: &Path) -> TaskResult {
        let alice = self.login("alice", "secret", "")?;
        let as_alice = ["--command-config", &alice];
        let new = ["--create", "--max-life-time-period", "-1", "--renewer-principal", "User:bob"];
        let said = self.run(DELEGATION_TOKENS, &[&as_alice[..], &new].concat())?;
        let row = said.lines().find(|line| line.contains(" User:alice ")).unwrap_or_default();
        let words: Vec<&str> = row.split_whitespace().collect();
        let [id, hmac, owner, ..] = words.as_slice() else {
            return Err(TaskError::new(format!("no token was created:\n{said}")));
        };
        self.checks.expect_equal("kafka-delegation-tokens creates", "User:alice", owner)?;
        let list = ["--describe", "--owner-principal", "User:alice"];
        let said = self.run(DELEGATION_TOKENS, &[&as_alice[..], &list].concat())?;
        let expected = ["tokens : 1", id, hmac, "User:bob"];
        self.checks.expect_contains("it describes", &expected, &said)?;
        let renew = ["--renew", "--renew-time-period", "3600000", "--hmac", hmac];
        let said = self.run(DELEGATION_TOKENS, &[&as_alice[..], &renew].concat())?;
        self.checks.expect_contains("it renews", &["Completed renew operation"], &said)?;
        let program = self.login(id, hmac, " tokenauth=\"true\"")?;
        let as_program = ["--command-config", &program];
        let topic = ["--create", "--topic", "by-token"];
        let said = self.run(TOPICS, &[&as_program[..], &topic].concat())?;
        let expected = ["Created topic by-token."];
        self.checks.expect_contains("a Java client logs in with a token", &expected, &said)?;
        let login = json!({
            "name": "token", "address": self.address, "protocol": "SASL_PLAINTEXT",
            "mechanism": "SCRAM-SHA-256", "user": id, "password": hmac, "delegated": true,
            "topic": "by-token",
        });
        let logins = self.file("logins", &login.to_string())?;
        let said = ExternalProgram::new(go, LIMIT).arg(logins).run_for_stdout()?;
        let expected = ["franz-go\ttoken\tok"];
        self.checks.expect_contains("franz-go logs in with a token", &expected, &said)?;
        let said =
            self.run_expecting_failure(DELEGATION_TOKENS, &[&as_program[..], &new].concat())?;
        let expected = ["UnsupportedByAuthenticationException"];
        let name = "a client with a token cannot create another";
        self.checks.expect_contains(name, &expected, &said)?;
        let expire = ["--expire", "--expiry-time-period", "-1", "--hmac", hmac];
        let said = self.run(DELEGATION_TOKENS, &[&as_alice[..], &expire].concat())?;
        self.checks.expect_contains("it expires", &["Completed expire operation"], &said)?;
        let said = self.run_expecting_failure(TOPICS, &[&as_program[..], &["--list"]].concat())?;
        let expected = ["Authentication failed"];
        self.checks.expect_contains("an expired token is refused", &expected, &said)
    }

    /// Writes the client properties with a user's credentials, and returns their path.
    fn login(&self, user: &str, password: &str, more: &str) -> TaskResult<String> {
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
             sasl.jaas.config={module} required username=\"{user}\" \
             password=\"{password}\"{more};\n"
        );
        self.file(&format!("{user}.properties"), &text)
    }
}
