//! Tests users and quotas with Apache Kafka's tools, as part of the `tools` suite.

use milena_programs::check::TaskResult;

use super::classes::CONFIGS;
use super::tools::KafkaToolSession;

impl KafkaToolSession<'_> {
    /// Sets, describes and removes a user's password.
    pub(super) fn users(&mut self) -> TaskResult {
        let alice = ["--entity-type", "users", "--entity-name", "alice"];
        let add = ["--alter", "--add-config", "SCRAM-SHA-256=[iterations=8192,password=secret]"];
        let said = self.run(CONFIGS, &[&alice[..], &add].concat())?;
        let expected = ["Completed updating config for user alice."];
        self.checks.expect_contains("kafka-configs adds a user", &expected, &said)?;
        let describe = [&alice[..], &["--describe"]].concat();
        let said = self.run(CONFIGS, &describe)?;
        let expected = [
            "SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-256=iterations=8192",
        ];
        self.checks.expect_contains("kafka-configs describes a user", &expected, &said)?;
        let weak = ["--alter", "--add-config", "SCRAM-SHA-512=[iterations=20000,password=secret]"];
        let said = self.run_expecting_failure(CONFIGS, &[&alice[..], &weak].concat())?;
        self.checks.expect_contains("it refuses a credential", &["Too many iterations"], &said)?;
        let remove = ["--alter", "--delete-config", "SCRAM-SHA-256"];
        self.run(CONFIGS, &[&alice[..], &remove].concat())?;
        let said = self.run(CONFIGS, &describe)?;
        self.checks.expect_equal("kafka-configs removes a user", "", said.trim())?;
        self.quotas()
    }

    fn quotas(&mut self) -> TaskResult {
        let user = ["--entity-type", "users", "--entity-name", "alice"];
        let both = [&user[..], &["--entity-type", "clients", "--entity-default"]].concat();
        let ip = ["--entity-type", "ips", "--entity-name", "10.0.0.1"];
        let cases: [(&[&str], &str, &str); 4] = [
            (&user, "producer_byte_rate=1048576", "user-principal 'alice' are"),
            (&both, "request_percentage=12.5", "user-principal 'alice', the default client-id are"),
            (
                &["--entity-type", "clients", "--entity-name", "app"],
                "consumer_byte_rate=2097152",
                "client-id 'app' are",
            ),
            (&ip, "connection_creation_rate=20", "ip '10.0.0.1' are"),
        ];
        for (entity, quota, displayed) in cases {
            self.run(CONFIGS, &[entity, &["--alter", "--add-config", quota]].concat())?;
            let said = self.run(CONFIGS, &[entity, &["--describe"]].concat())?;
            let name = format!("kafka-configs sets {quota}");
            self.checks.expect_contains(&name, &[displayed, quota], &said)?;
            let key = quota.split('=').next().unwrap_or_default();
            self.run(CONFIGS, &[entity, &["--alter", "--delete-config", key]].concat())?;
            let said = self.run(CONFIGS, &[entity, &["--describe"]].concat())?;
            self.checks.expect_equal("and removes it", false, said.contains(key))?;
        }
        let wrong = ["--alter", "--add-config", "connection_creation_rate=-1"];
        let said = self.run_expecting_failure(CONFIGS, &[&ip[..], &wrong].concat())?;
        self.checks.expect_contains("it refuses a quota", &["greater than 0"], &said)
    }
}
