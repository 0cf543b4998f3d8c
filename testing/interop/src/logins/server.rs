//! The node of the suite, and its files.

use std::collections::HashMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::milena::MilenaNode;
use milena_programs::ports::free_ports;
use milena_programs::program::ExternalProgram;
use serde::Serialize;

use super::table::{BY_PASSWORD, FORBIDDEN, LOGINS, Login, PASSWORD, TOPIC, USER};
use crate::classes::{CONSUMER, PRODUCER, TOPICS};
use crate::kafka::KafkaTools;
use crate::tools::write_file;

/// How long a command may take.
const LIMIT: Duration = Duration::from_secs(60);

/// The node, and the directory with its files and those of the clients.
pub(super) struct SecureServer<'s> {
    files: &'s Path,
    ports: HashMap<&'static str, u16>,
    _node: MilenaNode,
}

impl<'s> SecureServer<'s> {
    pub(super) fn start(place: &TestEnvironment, files: &'s Path) -> TaskResult<Self> {
        let protocols = ["SSL", "SASL_PLAINTEXT", "SASL_SSL"];
        let ports: HashMap<_, _> = protocols.into_iter().zip(free_ports(3)?).collect();
        let listeners = protocols.map(|name| format!("{name}://127.0.0.1:{}", ports[name]));
        let text = include_str!("../../secure.properties")
            .replace("LISTENERS", &listeners.join(","))
            .replace("FILES", &files.display().to_string());
        let settings = write_file(files, "server.properties", &text)?;
        let node = MilenaNode::start_with_file(place, &files.join("data"), Path::new(&settings))?;
        Ok(Self { files, ports, _node: node })
    }

    /// Creates the topics, the user and the user's ACLs.
    pub(super) fn prepare(&self, place: &TestEnvironment) -> TaskResult {
        let admin =
            Login { mechanism: "PLAIN", user: "admin", password: "admin-secret", ..BY_PASSWORD };
        write_file(self.files, "admin.properties", &self.properties(&admin))?;
        let all_groups = format!("acl add {USER} --consumer --topic {TOPIC} --group *");
        for line in [
            &format!("topic create {TOPIC} {FORBIDDEN}"),
            &format!("user add {USER} --password-file -"),
            &format!("acl add {USER} --producer --topic {TOPIC}"),
            &all_groups,
        ] {
            ExternalProgram::new(&place.binary, LIMIT)
                .args(line.split(' '))
                .args(["--command-config", "admin.properties"])
                .current_dir(self.files)
                .output_with_input(PASSWORD)?
                .succeeded(&format!("milena {line}"))?;
        }
        Ok(())
    }

    fn address(&self, login: &Login) -> String {
        format!("127.0.0.1:{}", self.ports[login.listener.unwrap_or(login.protocol)])
    }

    /// Writes the authentication cases for all clients, and returns the properties of those for
    /// Java.
    pub(super) fn write_logins(&self) -> TaskResult<String> {
        let (mut lines, mut all) = (String::new(), String::new());
        for login in &LOGINS {
            let properties = self.properties(login);
            let Login { topic, seconds, .. } = login;
            let text = format!("{properties}topic={topic}\nseconds={seconds}\n");
            write_file(self.files, &format!("{}.properties", login.name), &text)?;
            all += &properties;
            lines += &self.json(login)?;
            lines.push('\n');
        }
        write_file(self.files, "logins", &lines)?;
        Ok(all)
    }

    fn json(&self, login: &Login) -> TaskResult<String> {
        #[derive(Serialize)]
        struct Line<'a> {
            name: &'a str,
            address: String,
            protocol: &'a str,
            mechanism: &'a str,
            user: &'a str,
            password: String,
            certificate: &'a str,
            topic: &'a str,
            seconds: u32,
        }
        let Login { name, protocol, mechanism, user, certificate, topic, seconds, .. } = *login;
        let password = match mechanism {
            "OAUTHBEARER" => fs::read_to_string(self.files.join(login.password))
                .map_err(TaskError::context("cannot read a token"))?,
            _ => login.password.to_owned(),
        };
        let address = self.address(login);
        let line = Line {
            name,
            address,
            protocol,
            mechanism,
            user,
            password,
            certificate,
            topic,
            seconds,
        };
        serde_json::to_string(&line).map_err(TaskError::context("cannot write a login"))
    }

    /// Renders a case as properties for the Java client and Kafka's tools.
    fn properties(&self, login: &Login) -> String {
        let Login { protocol, mechanism, user, password, certificate, .. } = login;
        let mut text = format!(
            "bootstrap.servers={}\nsecurity.protocol={protocol}\nssl.truststore.type=PEM\n\
             ssl.truststore.location=authority.pem\n",
            self.address(login)
        );
        if !certificate.is_empty() {
            text += &format!("ssl.keystore.type=PEM\nssl.keystore.location={certificate}\n");
        }
        let security = "org.apache.kafka.common.security";
        let module = match *mechanism {
            "" => return text,
            "OAUTHBEARER" => {
                text += &format!(
                    "sasl.login.callback.handler.class=\
                     {security}.oauthbearer.OAuthBearerLoginCallbackHandler\n\
                     sasl.oauthbearer.token.endpoint.url={}\n",
                    self.url(password)
                );
                "oauthbearer.OAuthBearerLoginModule required".to_owned()
            }
            "PLAIN" => format!(
                "plain.PlainLoginModule required username=\"{user}\" password=\"{password}\""
            ),
            _ => format!(
                "scram.ScramLoginModule required username=\"{user}\" password=\"{password}\""
            ),
        };
        text + &format!("sasl.mechanism={mechanism}\nsasl.jaas.config={security}.{module};\n")
    }

    fn url(&self, file: &str) -> String {
        format!("file://{}", self.files.join(file).display())
    }

    /// Returns the JVM option that allows the token URLs. Java reads tokens only from allowed URLs.
    pub(super) fn java_option(&self) -> String {
        let name = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
        format!("-D{name}={},{}", self.url("token"), self.url("forged"))
    }

    /// Checks that Kafka's tools produce and consume a record in each valid case, and that an
    /// invalid one is rejected.
    pub(super) fn check_tools(&self, tools: &KafkaTools, checks: &mut CheckReporter) -> TaskResult {
        for login in LOGINS.iter().filter(|login| login.rejection.is_none() && login.seconds == 0) {
            let topic = ["--topic", TOPIC];
            self.tool(tools, PRODUCER, login, &topic, "of a tool\n")?;
            let read = [&topic[..], &["--from-beginning", "--max-messages", "1"]].concat();
            let said = self.tool(tools, CONSUMER, login, &read, "")?;
            let label = format!("Kafka's tools: {}", login.name);
            checks.expect_contains(&label, &["Processed a total of 1 messages"], &said)?;
        }
        if let Some(login) = LOGINS.iter().find(|login| login.name == "wrong-password") {
            let said = self.tool(tools, TOPICS, login, &["--list"], "")?;
            let expected = ["invalid credentials with SASL mechanism SCRAM-SHA-256"];
            checks.expect_contains("Kafka's tools: wrong password", &expected, &said)?;
        }
        Ok(())
    }

    /// Runs a tool with the given credentials and returns its output.
    fn tool(
        &self,
        tools: &KafkaTools,
        class: &str,
        login: &Login,
        arguments: &[&str],
        input: &str,
    ) -> TaskResult<String> {
        let output = tools
            .tool_at(class, &self.address(login))
            .args(["--command-config", &format!("{}.properties", login.name)])
            .args(arguments)
            .env("JAVA_TOOL_OPTIONS", self.java_option())
            .current_dir(self.files)
            .output_with_input(input)?;
        Ok(output.stdout + &output.stderr)
    }
}
