//! Users and quotas from the command line, against a real broker process.

use std::fs::{File, Permissions};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_harness::command::{CommandLine, assert_contains, failed};
use milena_harness::milena;
use milena_harness::process::broker::{Broker, until_some};
use milena_harness::process::cluster::describe;
use milena_harness::process::{Process, serve};
use milena_harness::rest_client::{http_get, send_http};
use milena_harness::settings::{HTTP, SASL_LISTENERS};
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use serde_json::{Value, json};

use super::login::{basic_auth, connect_sasl};

#[test]
fn users_are_added_changed_and_removed() {
    let broker = Broker::start(&[]);
    assert!(broker.run("user list").contains("`milena user add NAME`"));
    let added = broker.run_with_input("user add alice --password-file -", "alice's secret\n");
    assert_eq!(added, "alice added, for SCRAM-SHA-256 and SCRAM-SHA-512\n");
    let made = broker.json("user add app --mechanism sha-512 --generate --iterations 8192");
    assert_eq!(made["mechanisms"], json!(["SCRAM-SHA-512"]));
    assert_eq!(made["password"].as_str().unwrap().len(), 32);
    let changed = broker.json("user password app --generate");
    assert_ne!(changed["password"], made["password"]);
    let list = "USER   MECHANISM      ITERATIONS\n\
                alice  SCRAM-SHA-256        4096\n\
                alice  SCRAM-SHA-512        4096\n\
                app    SCRAM-SHA-512        8192\n";
    assert_eq!(broker.run("user list"), list);
    let removed = broker.run("user remove alice --mechanism sha-256");
    assert_eq!(removed, "alice: only the SCRAM-SHA-256 password is removed\n");
    assert_eq!(broker.json("user list")[0]["credentials"].as_array().unwrap().len(), 1);
    assert_eq!(broker.run("user remove alice app"), "alice removed\napp removed\n");
    for (line, step) in [
        ("user remove alice", "`milena user list`"),
        ("user password alice --generate", "`milena user add alice`"),
        ("user add bob", "--password-file"),
        ("user add bob --password-file -", "the password is empty"),
    ] {
        broker.assert_fails(line, &[step]);
    }
    let padded = broker.output_with_input("user add bob --password-file -", "secret \n");
    assert_contains(&failed(padded), &["white space"]);
    broker.run("user add bob --generate --mechanism sha-512");
    let completed = broker.json("user password bob --generate --mechanism sha-256");
    assert_eq!(completed["mechanisms"], json!(["SCRAM-SHA-256", "SCRAM-SHA-512"]));
    assert!(broker.error("user add bob --generate").contains("`milena user password bob`"));
}

/// Also checks that a quota does not apply to other clients.
#[test]
fn quotas_are_set_and_removed() {
    let broker = Broker::start(&[]);
    assert!(broker.run("quota list").contains("there are no quotas"));
    let set = "quota set producer_byte_rate=1048576 request_percentage=50 --user alice";
    assert_eq!(broker.run(&format!("{set} --dry-run")), "user alice: 2 limits could be set\n");
    assert_eq!(broker.run(set), "user alice: 2 limits set\n");
    broker.run("quota set consumer_byte_rate=2048 --default-user --client-id report");
    broker.run("quota set connection_creation_rate=20 --ip 0:0:0:0:0:0:0:1");
    let list = broker.run("quota list");
    for row in [
        "user alice                           producer_byte_rate         1.0 MiB/s\n",
        "default user, client-id report       consumer_byte_rate         2.0 KiB/s\n",
    ] {
        let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(list.lines().any(|line| words(line) == words(row)), "{list}");
    }
    assert!(list.contains("ip ::1"), "{list}");
    let expected = json!([
        { "clients": { "user": null, "client-id": "report" },
          "limits": { "consumer_byte_rate": 2048.0 } },
        { "clients": { "user": "alice" },
          "limits": { "producer_byte_rate": 1_048_576.0, "request_percentage": 50.0 } },
        { "clients": { "ip": "::1" }, "limits": { "connection_creation_rate": 20.0 } },
    ]);
    assert_eq!(broker.json("quota list"), expected);
    let removal = "quota remove request_percentage --user alice";
    assert_eq!(broker.run(removal), "user alice: 1 limit removed\n");
    assert_eq!(broker.run("quota remove --user alice"), "user alice: 1 limit removed\n");
    for (line, why) in [
        ("quota remove --user alice", "`milena quota list`"),
        ("quota set producer_byte_rate=0 --user alice", "greater than 0"),
        ("quota set speed=1 --user alice", "Valid keys: "),
        ("quota set producer_byte_rate=1 --ip 10.0.0.1", "Invalid configuration key"),
        ("quota set connection_creation_rate=1 --ip localhost", "not a valid IP"),
    ] {
        broker.assert_fails(line, &[why]);
    }
}

/// A new cluster starts with the file's users, and a removed user does not come back after a
/// restart.
#[test]
fn a_new_cluster_has_the_users_of_its_file() {
    let directory = tempfile::tempdir().unwrap();
    let users = directory.path().join("users");
    let data = directory.path().join("data");
    std::fs::write(&users, "admin:first secret\n").unwrap();
    let setting = format!("initial.users.file={}", users.display());
    let allow = |mode| std::fs::set_permissions(&users, Permissions::from_mode(mode)).unwrap();
    allow(0o644);
    assert_contains(&failed(serve(&data, &[&setting]).output().unwrap()), &["chmod 600"]);
    allow(0o600);
    std::fs::write(&users, "admin:first secret \n").unwrap();
    assert_contains(
        &milena_harness::process::failed_start(&data, &[&setting]),
        &["line 1", "white space"],
    );
    std::fs::write(&users, "admin:first secret\n").unwrap();
    let broker = Process::start(&data, &[&setting]);
    let list = broker.json("user list");
    assert_eq!(list[0]["user"], "admin");
    assert_eq!(list[0]["credentials"].as_array().unwrap().len(), 2);
    broker.run("user remove admin");
    broker.kill();
    std::fs::remove_file(&users).unwrap();
    let broker = Process::start(&data, &[&setting]);
    assert_eq!(broker.json("user list"), json!([]), "the file counts once");
}

/// A broker on which the user alice authenticates with SCRAM.
struct LoginFixture {
    directory: tempfile::TempDir,
    broker: Process,
}

impl LoginFixture {
    const PASSWORD: &str = "planted-password";
    const TOKEN_KEY: &str = "planted-token-key";

    fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts the broker with additional settings. Its log goes to the file `log`.
    fn start_with(more: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new(milena());
        command.stderr(File::create(directory.path().join("log")).unwrap());
        let settings = [
            SASL_LISTENERS,
            HTTP,
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
            &format!("delegation.token.secret.key={}", Self::TOKEN_KEY),
        ];
        let broker =
            Process::launch(command, &directory.path().join("data"), &[&settings, more].concat());
        broker.run("cluster loggers set root=trace");
        broker.run_with_input("user add alice --password-file -", Self::PASSWORD);
        Self { directory, broker }
    }

    /// Returns the arguments with which a command authenticates.
    fn by(&self, user: &str, password: &str, more: &str) -> String {
        let path = self.directory.path().join(user);
        let jaas = format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" \
             password=\"{password}\"{more};"
        );
        let mechanism = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512";
        std::fs::write(&path, format!("{mechanism}\nsasl.jaas.config={jaas}\n")).unwrap();
        let address = &self.broker.listeners["SASL_PLAINTEXT"];
        format!("-b {address} --command-config {}", path.display())
    }

    fn by_alice(&self) -> String {
        self.by("alice", Self::PASSWORD, "")
    }

    /// Returns the arguments with which a command authenticates with a token.
    fn by_token(&self, token: &Value) -> String {
        let [id, secret] = ["token", "secret"].map(|field| token[field].as_str().unwrap());
        self.by(id, secret, " tokenauth=\"true\"")
    }
}

#[test]
fn a_token_logs_in_until_it_expires() {
    let fixture = LoginFixture::start();
    let (broker, alice) = (&fixture.broker, fixture.by_alice());
    let token = broker.json(&format!("token create --renewer bob {alice}"));
    let owners = (&token["owner"], &token["renewers"][0]);
    assert_eq!(owners, (&json!("User:alice"), &json!("User:bob")));
    let id = token["token"].as_str().unwrap();
    let list = broker.run(&format!("token list {alice}"));
    assert!(list.contains(id) && list.contains("User:alice"), "{list}");
    let program = fixture.by_token(&token);
    assert!(broker.run(&format!("topic list {program}")).contains("there are no topics"));
    broker.assert_fails(&format!("token create {program}"), &["with another token"]);
    assert!(broker.error("token list").contains("authenticate as a user"));
    let renewed = broker.run(&format!("token renew {id} --for 2h {alice}"));
    assert!(renewed.contains("expires in 2 h") || renewed.contains("in 1 h 59 min"), "{renewed}");
    assert_eq!(broker.run(&format!("token expire {id} {alice}")), format!("{id} has expired\n"));
    broker.assert_fails(&format!("topic list {program}"), &["invalid credentials"]);
    assert!(broker.run(&format!("token list {alice}")).contains("there are no tokens"));
}

#[test]
fn an_idle_connection_closes_when_its_user_is_removed() {
    let fixture = LoginFixture::start();
    let mechanism = ScramMechanism::Sha512;
    let mut connection = connect_sasl(&fixture.broker, mechanism.name());
    let mut say = |message: Vec<u8>| {
        connection.ask(&SaslAuthenticateRequest { auth_bytes: message.into() }, 2)
    };
    let (mut client, first) =
        ScramClient::begin(mechanism, "alice", LoginFixture::PASSWORD, "nonce");
    let proof = client.prove(&say(first).auth_bytes).unwrap();
    assert!(say(proof).error_code.is_none());
    fixture.broker.run("user remove alice");
    assert_eq!(connection.frame(), None);
}

#[test]
fn a_stream_over_http_ends_when_its_user_is_removed() {
    let fixture = LoginFixture::start();
    let broker = &fixture.broker;
    broker.run("topic create orders");
    let login = basic_auth("alice", LoginFixture::PASSWORD);
    let cluster = describe(&mut broker.connect()).cluster_id;
    let path = format!("/v3/clusters/{cluster}/topics/orders/partitions/0/records:stream");
    let mut records = send_http(broker, &login, ("GET", &path), "");
    let mut status = [0; 15];
    records.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200 OK");
    broker.run("user remove alice");
    let ended = records.read_to_end(&mut Vec::new());
    assert!(ended.is_ok(), "it was still open: {ended:?}");
}

/// Writing a client's credentials must not overwrite an unrelated file.
#[test]
fn a_login_replaces_only_a_login_of_the_same_user() {
    let broker = Broker::start(&[]);
    let file = broker.directory.path().join("server.properties");
    let add = |command: &str| format!("user {command} --client-config={}", file.display());
    std::fs::write(&file, "log.dirs=/data\n").unwrap();
    broker.assert_fails(&add("add server"), &["does not hold the credentials of server"]);
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "log.dirs=/data\n");
    std::fs::remove_file(&file).unwrap();
    broker.run(&add("add server"));
    broker.run(&add("password server"));
}

/// Logs, metrics and settings must not reveal enough to authenticate as a user.
#[test]
fn passwords_and_tokens_are_displayed_nowhere() {
    let fixture = LoginFixture::start_with(&["milena.audit.topic=audit"]);
    let (broker, alice) = (&fixture.broker, fixture.by_alice());
    let token = broker.json(&format!("token create {alice}"));
    broker.run(&format!("topic list {}", fixture.by_token(&token)));
    broker.error(&format!("topic list {}", fixture.by("bob", "planted-mistake", "")));
    let audit = until_some("the audit topic has the last change", || {
        Some(broker.run("topic consume audit --exit"))
            .filter(|it| it.contains("created for User:alice"))
    });
    let data = fixture.directory.path().join("data/__cluster_metadata-0/00000000000000000000.log");
    let displayed = [
        ("log", std::fs::read_to_string(fixture.directory.path().join("log")).unwrap()),
        ("metrics", http_get(broker, "/metrics").body),
        ("audit topic", audit),
        ("settings", broker.run("cluster config list --all --json")),
        ("dump", broker.run(&format!("log dump --records {}", data.display()))),
        ("tokens", broker.run(&format!("token list --json {alice}"))),
    ];
    let secret = token["secret"].as_str().unwrap();
    let planted = [LoginFixture::PASSWORD, LoginFixture::TOKEN_KEY, "planted-mistake", secret];
    for (place, text) in &displayed {
        assert!(text.len() > 100, "{place}: {text}");
        for secret in planted {
            assert!(!text.contains(secret), "{secret} is in the {place}");
        }
    }
}

#[test]
fn a_dump_shows_no_secrets() {
    let broker = Broker::start(&[]);
    broker.run_with_input("user add alice --password-file -", "alice's secret\n");
    let set = "cluster config set milena.tier.secret.access.key";
    broker.run(&format!("{set}=planted"));
    assert!(!broker.error(&format!("{set}:planted")).contains("planted"));
    let log = broker.directory.path().join("__cluster_metadata-0/00000000000000000000.log");
    let copy = broker.directory.path().join("00000000000000000000.log");
    std::fs::copy(&log, &copy).unwrap();
    for file in [log, copy] {
        let dump = broker.run(&format!("log dump --records {}", file.display()));
        assert!(!dump.contains("planted"), "{dump}");
        let user = "mechanism: 1, salt: [hidden], stored_key: [hidden], server_key: [hidden]";
        assert!(dump.contains("alice") && dump.contains(user), "{dump}");
    }
}
