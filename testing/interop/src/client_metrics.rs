//! Tests client metrics subscriptions with Apache Kafka's tool, as part of the `tools` suite.

use milena_programs::check::TaskResult;

use super::classes::CLIENT_METRICS;
use super::tools::KafkaToolSession;

impl KafkaToolSession<'_> {
    /// Creates, describes, alters and deletes a subscription.
    pub(super) fn client_metrics(&mut self) -> TaskResult {
        let name = ["--name", "orders"];
        let wanted =
            ["--metrics", "org.apache.kafka.producer.,x.", "--interval", "5000", "--match"];
        let matching = ["client_id=orders-.*,client_software_name=librdkafka"];
        let alter = [&["--alter"], &name[..], &wanted, &matching].concat();
        let said = self.run(CLIENT_METRICS, &alter)?;
        let expected = ["Altered client metrics config for orders."];
        self.checks.expect_contains("kafka-client-metrics subscribes", &expected, &said)?;
        let said = self.run(CLIENT_METRICS, &["--list"])?;
        self.checks.expect_equal("it lists the subscription", "orders", said.trim())?;
        let describe = [&["--describe"], &name[..]].concat();
        let said = self.run(CLIENT_METRICS, &describe)?;
        let expected = [
            "interval.ms=5000\n",
            "match=client_id=orders-.*,client_software_name=librdkafka\n",
            "metrics=org.apache.kafka.producer.,x.\n",
        ];
        self.checks.expect_contains("it describes the subscription", &expected, &said)?;
        let reset = [&["--alter"], &name[..], &["--interval", "", "--match", ""]].concat();
        self.run(CLIENT_METRICS, &reset)?;
        let said = self.run(CLIENT_METRICS, &describe)?;
        let expected = ["interval.ms=300000\n", "match=\n"];
        self.checks.expect_contains("it resets settings", &expected, &said)?;
        for (wrong, error) in [
            (["--match", "client_id=("], "Illegal client matching pattern"),
            (["--match", "client=a"], "Illegal client matching pattern"),
            (["--interval", "99"], "Invalid value 99 for"),
        ] {
            let alter = [&["--alter"], &name[..], &wrong].concat();
            let said = self.run_expecting_failure(CLIENT_METRICS, &alter)?;
            self.checks.expect_contains(&format!("it refuses {wrong:?}"), &[error], &said)?;
        }
        self.run(CLIENT_METRICS, &[&["--delete"], &name[..]].concat())?;
        let said = self.run(CLIENT_METRICS, &["--list"])?;
        self.checks.expect_equal("it deletes the subscription", "", said.trim())
    }
}
