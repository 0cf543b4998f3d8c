//! Suite `acls`: runs `kafka-acls` against a broker with an authorizer, and checks the permissions
//! that its ACLs grant.

use milena_programs::check::{CheckReporter, TaskResult};

use super::classes::ACLS;
use super::java;
use super::server::TestTarget;
use super::tools::{KafkaToolSession, collapse_whitespace};

/// The tools do not authenticate, so the anonymous user is the super user.
const GUARDED: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

pub fn run(target: TestTarget<'_>, checks: &mut CheckReporter) -> TaskResult {
    let tools = java::tools(target.place)?;
    let server = target.start_with("acls", &GUARDED)?;
    let scratch = target.place.scratch("acls-files")?;
    let mut session = KafkaToolSession::new(tools, server.address(), scratch.path(), checks);
    session.add_acls()?;
    session.list_acls()?;
    session.remove_acls()
}

impl KafkaToolSession<'_> {
    fn acls(&self, line: &str) -> TaskResult<String> {
        let arguments: Vec<&str> = line.split_whitespace().collect();
        Ok(collapse_whitespace(&self.run(ACLS, &arguments)?))
    }

    fn add_acls(&mut self) -> TaskResult {
        let said = self.acls("--add --allow-principal User:alice --producer --topic orders")?;
        let expected = [
            "Adding ACLs for resource `ResourcePattern(resourceType=TOPIC, name=orders, \
             patternType=LITERAL)`",
            "(principal=User:alice, host=*, operation=WRITE, permissionType=ALLOW)",
            "(principal=User:alice, host=*, operation=CREATE, permissionType=ALLOW)",
        ];
        self.checks.expect_contains("kafka-acls --producer", &expected, &said)?;
        let consumer = "--add --allow-principal User:bob --consumer --topic ord --group billing \
                        --resource-pattern-type prefixed --allow-host 10.0.0.1";
        let said = self.acls(consumer)?;
        let expected =
            ["(principal=User:bob, host=10.0.0.1, operation=READ, permissionType=ALLOW)"];
        self.checks.expect_contains("kafka-acls --consumer", &expected, &said)?;
        let said = self.acls("--add --deny-principal User:* --operation Alter --cluster")?;
        let expected = ["resourceType=CLUSTER, name=kafka-cluster", "permissionType=DENY"];
        self.checks.expect_contains("kafka-acls denies", &expected, &said)?;
        let wrong = ["--add", "--allow-principal", "alice", "--operation", "Read", "--topic", "t"];
        self.run_expecting_failure(ACLS, &wrong).map(drop)
    }

    fn list_acls(&mut self) -> TaskResult {
        let said = self.acls("--list --topic orders --resource-pattern-type match")?;
        let expected = [
            "Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=orders, \
             patternType=LITERAL)`",
            "resourceType=TOPIC, name=ord, patternType=PREFIXED",
        ];
        let name = "kafka-acls lists what applies to a topic";
        self.checks.expect_contains(name, &expected, &said)?;
        let said = self.acls("--list --principal User:bob")?;
        self.checks.expect_equal("and what a user may do", 3, said.matches("host=").count())
    }

    fn remove_acls(&mut self) -> TaskResult {
        let alice = "--remove --allow-principal User:alice --producer --topic orders --force";
        self.acls(alice)?;
        let said = self.acls("--list")?;
        self.checks.expect_equal("kafka-acls removes", false, said.contains("alice"))?;
        self.acls("--remove --cluster --force")?;
        self.acls("--remove --topic ord --resource-pattern-type prefixed --force")?;
        self.acls("--remove --group billing --resource-pattern-type any --force")?;
        let said = self.acls("--list")?;
        self.checks.expect_equal("and leaves nothing", "", said.trim())
    }
}
