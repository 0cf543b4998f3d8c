//! Users and quotas from the command line, against a real broker process.

use std::fs::{File, Permissions};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_harness::command::{failed, milena_at};
use milena_harness::milena;
use milena_harness::process::broker::until;
use milena_harness::process::{Process, serve};
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::api::sasl_handshake::SaslHandshakeRequest;
use serde_json::{Value, json};

/// Runs a command with this standard input.
fn run(broker: &Process, line: &str, input: &str) -> Output {
    let mut command = milena_at(&broker.address, line);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary runs");
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

/// Runs a command that must succeed, and returns its stdout.
fn out(broker: &Process, line: &str) -> String {
    fed(broker, line, "")
}

fn fed(broker: &Process, line: &str, input: &str) -> String {
    let output = run(broker, line, input);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {error}");
    String::from_utf8(output.stdout).unwrap()
}

fn reported(broker: &Process, line: &str) -> Value {
    serde_json::from_str(&out(broker, line)).expect("JSON")
}

/// Runs a command that must fail, and returns its stderr.
fn rejection_reason(broker: &Process, line: &str) -> String {
    let output = run(broker, line, "");
    assert!(!output.status.success(), "{line} worked");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn users_are_added_changed_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), &[]);
    assert!(out(&broker, "user list").contains("`milena user add NAME`"));
    let added = fed(&broker, "user add alice --password-file -", "alice's secret\n");
    assert_eq!(added, "alice added, for SCRAM-SHA-256 and SCRAM-SHA-512\n");
    let made =
        reported(&broker, "user add app --mechanism sha-512 --generate --iterations 8192 --json");
    assert_eq!(made["mechanisms"], json!(["SCRAM-SHA-512"]));
    assert_eq!(made["password"].as_str().unwrap().len(), 32);
    let changed = reported(&broker, "user password app --generate --json");
    assert_ne!(changed["password"], made["password"]);
    let list = "USER   MECHANISM      ITERATIONS\n\
                alice  SCRAM-SHA-256        4096\n\
                alice  SCRAM-SHA-512        4096\n\
                app    SCRAM-SHA-512        8192\n";
    assert_eq!(out(&broker, "user list"), list);
    assert_eq!(out(&broker, "user remove alice --mechanism sha-256"), "alice removed\n");
    assert_eq!(
        reported(&broker, "user list --json")[0]["credentials"].as_array().unwrap().len(),
        1
    );
    assert_eq!(out(&broker, "user remove alice app"), "alice removed\napp removed\n");
    for (line, step) in [
        ("user remove alice", "`milena user list`"),
        ("user password alice --generate", "`milena user add alice`"),
        ("user add bob", "--password-file"),
        ("user add bob --password-file -", "the password is empty"),
    ] {
        let rejection = rejection_reason(&broker, line);
        assert!(rejection.contains(step), "{line}: {rejection}");
    }
    out(&broker, "user add bob --generate");
    assert!(
        rejection_reason(&broker, "user add bob --generate").contains("`milena user password bob`")
    );
}

/// Also checks that a quota does not apply to other clients.
#[test]
fn quotas_are_set_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), &[]);
    assert!(out(&broker, "quota list").contains("there are no quotas"));
    let set = "quota set producer_byte_rate=1048576 request_percentage=50 --user alice";
    assert_eq!(out(&broker, &format!("{set} --dry-run")), "user alice: 2 limits could be set\n");
    assert_eq!(out(&broker, set), "user alice: 2 limits set\n");
    out(&broker, "quota set consumer_byte_rate=2048 --default-user --client-id report");
    out(&broker, "quota set connection_creation_rate=20 --ip 0:0:0:0:0:0:0:1");
    let list = out(&broker, "quota list");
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
    assert_eq!(reported(&broker, "quota list --json"), expected);
    let removal = "quota remove request_percentage --user alice";
    assert_eq!(out(&broker, removal), "user alice: 1 limit removed\n");
    assert_eq!(out(&broker, "quota remove --user alice"), "user alice: 1 limit removed\n");
    for (line, why) in [
        ("quota remove --user alice", "`milena quota list`"),
        ("quota set producer_byte_rate=0 --user alice", "greater than 0"),
        ("quota set speed=1 --user alice", "Valid keys: "),
        ("quota set producer_byte_rate=1 --ip 10.0.0.1", "Invalid configuration key"),
        ("quota set connection_creation_rate=1 --ip localhost", "not a valid IP"),
    ] {
        let rejection = rejection_reason(&broker, line);
        assert!(rejection.contains(why), "{line}: {rejection}");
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
    let rejected = failed(serve(&data, &[&setting]).output().unwrap());
    assert!(rejected.contains("chmod 600"), "{rejected}");
    allow(0o600);
    let broker = Process::start(&data, &[&setting]);
    let list = reported(&broker, "user list --json");
    assert_eq!(list[0]["user"], "admin");
    assert_eq!(list[0]["credentials"].as_array().unwrap().len(), 2);
    out(&broker, "user remove admin");
    broker.kill();
    std::fs::remove_file(&users).unwrap();
    let broker = Process::start(&data, &[&setting]);
    assert_eq!(reported(&broker, "user list --json"), json!([]), "the file counts once");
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
            "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
            "http.listeners=http://127.0.0.1:0",
            "sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
            &format!("delegation.token.secret.key={}", Self::TOKEN_KEY),
        ];
        let broker =
            Process::launch(command, &directory.path().join("data"), &[&settings, more].concat());
        out(&broker, "cluster loggers set root=trace");
        fed(&broker, "user add alice --password-file -", Self::PASSWORD);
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
    let token = reported(broker, &format!("token create --renewer bob --json {alice}"));
    let owners = (&token["owner"], &token["renewers"][0]);
    assert_eq!(owners, (&json!("User:alice"), &json!("User:bob")));
    let id = token["token"].as_str().unwrap();
    let list = out(broker, &format!("token list {alice}"));
    assert!(list.contains(id) && list.contains("User:alice"), "{list}");
    let program = fixture.by_token(&token);
    assert!(out(broker, &format!("topic list {program}")).contains("there are no topics"));
    let rejected = rejection_reason(broker, &format!("token create {program}"));
    assert!(rejected.contains("with another token"), "{rejected}");
    assert!(rejection_reason(broker, "token list").contains("authenticate as a user"));
    let renewed = out(broker, &format!("token renew {id} --for 2h {alice}"));
    assert!(renewed.contains("expires in 2 h") || renewed.contains("in 1 h 59 min"), "{renewed}");
    assert_eq!(out(broker, &format!("token expire {id} {alice}")), format!("{id} has expired\n"));
    let rejected = rejection_reason(broker, &format!("topic list {program}"));
    assert!(rejected.contains("invalid credentials"), "{rejected}");
    assert!(out(broker, &format!("token list {alice}")).contains("there are no tokens"));
}

#[test]
fn an_idle_connection_closes_when_its_user_is_removed() {
    let fixture = LoginFixture::start();
    let mut connection = fixture.broker.connect_by("SASL_PLAINTEXT");
    let mechanism = ScramMechanism::Sha512;
    let handshake = SaslHandshakeRequest { mechanism: mechanism.name().into() };
    assert!(connection.ask(&handshake, 1).error_code.is_none());
    let mut say = |message: Vec<u8>| {
        connection.ask(&SaslAuthenticateRequest { auth_bytes: message.into() }, 2)
    };
    let (mut client, first) =
        ScramClient::begin(mechanism, "alice", LoginFixture::PASSWORD, "nonce");
    let proof = client.prove(&say(first).auth_bytes).unwrap();
    assert!(say(proof).error_code.is_none());
    let began_at = Instant::now();
    out(&fixture.broker, "user remove alice");
    assert_eq!(connection.frame(), None);
    assert!(began_at.elapsed() < Duration::from_secs(15), "it was still open");
}

#[test]
fn a_stream_over_http_ends_when_its_user_is_removed() {
    let fixture = LoginFixture::start();
    let broker = &fixture.broker;
    out(broker, "topic create orders");
    let address = broker.http.as_ref().unwrap();
    let login = BASE64.encode(format!("alice:{}", LoginFixture::PASSWORD));
    let ask = |path: &str| {
        let mut stream = TcpStream::connect(address).unwrap();
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
             Authorization: Basic {login}\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(15))).unwrap();
        stream
    };
    let mut clusters = String::new();
    ask("/v3/clusters").read_to_string(&mut clusters).unwrap();
    let (_, rest) = clusters.split_once("\"cluster_id\":\"").unwrap();
    let (cluster, _) = rest.split_once('"').unwrap();
    let path = format!("/v3/clusters/{cluster}/topics/orders/partitions/0/records:stream");
    let mut records = ask(&path);
    let mut status = [0; 15];
    records.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200 OK");
    out(broker, "user remove alice");
    let ended = records.read_to_end(&mut Vec::new());
    assert!(ended.is_ok(), "it was still open: {ended:?}");
}

/// Writing a client's credentials must not overwrite an unrelated file.
#[test]
fn a_login_replaces_only_a_login_of_the_same_user() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), &[]);
    let file = directory.path().join("server.properties");
    let add = |command: &str| format!("user {command} --client-config={}", file.display());
    std::fs::write(&file, "log.dirs=/data\n").unwrap();
    let rejected = rejection_reason(&broker, &add("add server"));
    assert!(rejected.contains("does not hold the credentials of server"), "{rejected}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "log.dirs=/data\n");
    std::fs::remove_file(&file).unwrap();
    out(&broker, &add("add server"));
    out(&broker, &add("password server"));
}

/// Logs, metrics and settings must not reveal enough to authenticate as a user.
#[test]
fn passwords_and_tokens_are_displayed_nowhere() {
    let fixture = LoginFixture::start_with(&["milena.audit.topic=audit"]);
    let (broker, alice) = (&fixture.broker, fixture.by_alice());
    let token = reported(broker, &format!("token create --json {alice}"));
    out(broker, &format!("topic list {}", fixture.by_token(&token)));
    rejection_reason(broker, &format!("topic list {}", fixture.by("bob", "planted-mistake", "")));
    let mut audit = String::new();
    until("the audit topic has the last change", || {
        audit = out(broker, "topic consume audit --exit");
        audit.contains("created for User:alice")
    });
    let address = broker.http.as_ref().unwrap();
    let mut http = TcpStream::connect(address).unwrap();
    let request = format!("GET /metrics HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    http.write_all(request.as_bytes()).unwrap();
    let mut metrics = String::new();
    http.read_to_string(&mut metrics).unwrap();
    let data = fixture.directory.path().join("data/__cluster_metadata-0/00000000000000000000.log");
    let displayed = [
        ("log", std::fs::read_to_string(fixture.directory.path().join("log")).unwrap()),
        ("metrics", metrics),
        ("audit topic", audit),
        ("settings", out(broker, "cluster config list --all --json")),
        ("dump", out(broker, &format!("log dump --records {}", data.display()))),
        ("tokens", out(broker, &format!("token list --json {alice}"))),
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

/// A log dump must not show the keys derived from passwords.
#[test]
fn a_dump_shows_no_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), &[]);
    fed(&broker, "user add alice --password-file -", "alice's secret\n");
    let log = directory.path().join("__cluster_metadata-0/00000000000000000000.log");
    let dump = out(&broker, &format!("log dump --records {}", log.display()));
    let user = "mechanism: 1, salt: [hidden], stored_key: [hidden], server_key: [hidden]";
    assert!(dump.contains("alice") && dump.contains(user), "{dump}");
}
