//! The broker and the command line use the certificates that Kafka's tutorials produce.

use std::fs;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

use milena_harness::command::{stderr, stdout_of};
use milena_harness::process::broker::until;
use milena_harness::process::{Process, failed_start};
use milena_harness::zookeeper_client::{ZooKeeperConnection, socket};
use milena_harness::{TIMEOUT, milena};
use milena_zookeeper::wire::{Acl, Create, CreateMode, ErrorCode, Request};
use openssl::ssl::{SslConnector, SslFiletype, SslMethod};

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const LISTENERS: &str = "listeners=PLAINTEXT://127.0.0.1:0,SSL://localhost:0";

/// A CA, and a version 1 certificate of it that names `localhost` only in its CN.
struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.openssl(&format!("req -x509 {NEW_KEY} -keyout ca.key -out ca.pem -subj /CN=ca"));
        files.openssl(&format!("req {NEW_KEY} -keyout own.key -out own.csr -subj /CN=localhost"));
        files
            .openssl("x509 -req -in own.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out own.pem");
        files.openssl("pkcs12 -export -inkey own.key -in own.pem -passout pass: -out own.p12");
        files
    }

    fn openssl(&self, line: &str) {
        stdout_of(Command::new("openssl").args(line.split(' ')).current_dir(&self.0));
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn on_one_line(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap().replace('\n', " ")
    }

    /// Writes `crl.pem` and returns its setting.
    fn revocation_list(&self, revoked: Option<&str>) -> String {
        fs::write(self.path("ca.cnf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\n").unwrap();
        fs::write(self.path("index"), "").unwrap();
        let command = "ca -config ca.cnf -cert ca.pem -keyfile ca.key -md sha256";
        revoked.inspect(|file| self.openssl(&format!("{command} -revoke {file}")));
        self.openssl(&format!("{command} -gencrl -crldays 2 -out crl.pem"));
        format!("milena.ssl.crl.location={}", self.path("crl.pem"))
    }

    fn stores(&self) -> Vec<String> {
        vec![
            format!("ssl.keystore.location={}", self.path("own.p12")),
            format!("ssl.truststore.location={}", self.path("ca.pem")),
        ]
    }

    /// Starts a broker, and returns it with the address of its TLS listener.
    fn start(&self, settings: &[String]) -> (Process, String) {
        let settings = settings.iter().map(String::as_str);
        let settings: Vec<&str> = settings.chain([LISTENERS]).collect();
        let broker = Process::start(&self.0.path().join("data"), &settings);
        let address = broker.listeners["SSL"].replace("127.0.0.1", "localhost");
        (broker, address)
    }

    /// What a broker prints that rejects these settings.
    fn failed_start(&self, settings: &[String]) -> String {
        let settings: Vec<&str> = settings.iter().map(String::as_str).chain([LISTENERS]).collect();
        failed_start(&self.0.path().join("data"), &settings)
    }

    fn list_topics(&self, address: &str, settings: &[String]) -> Command {
        let text = format!("security.protocol=SSL\n{}\n", settings.join("\n"));
        fs::write(self.path("client"), text).unwrap();
        let mut command = Command::new(milena());
        command.args(["topic", "list", "-b", address, "--command-config", &self.path("client")]);
        command.stdin(Stdio::null()).env_remove("SSL_CERT_FILE").env_remove("SSL_CERT_DIR");
        command
    }
}

#[test]
fn a_key_on_one_line_and_a_version_1_certificate_work_on_both_ends() {
    let files = Files::new();
    let (_broker, address) = files.start(&[
        format!("ssl.keystore.key={}", files.on_one_line("own.key")),
        format!("ssl.keystore.certificate.chain={}", files.on_one_line("own.pem")),
        format!("ssl.truststore.certificates={}", files.on_one_line("ca.pem")),
        "ssl.client.auth=required".to_owned(),
    ]);
    stdout_of(&mut files.list_topics(&address, &files.stores()));
}

#[test]
fn a_damaged_key_is_not_printed() {
    let files = Files::new();
    let key = files.on_one_line("own.key");
    let secret = &key.split(' ').nth(4).unwrap()[..12];
    let decimal = format!("{:?}", secret.as_bytes());
    let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    let settings = [
        format!("ssl.keystore.key={}", key.replace("-----END", "")),
        format!("ssl.keystore.certificate.chain={}", files.on_one_line("own.pem")),
    ];
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let of_client = stderr(&files.list_topics(&address, &settings).output().unwrap());
    for message in [files.failed_start(&settings), of_client] {
        for encoded in [secret, decimal.trim_matches(['[', ']']), &hex] {
            assert!(!message.contains(encoded), "{message}");
        }
        assert!(message.contains("ssl.keystore") && message.contains("END line"), "{message}");
    }
}

#[test]
fn a_revocation_list_of_an_untrusted_ca_stops_the_start() {
    let (files, other) = (Files::new(), Files::new());
    let settings = [files.stores(), vec![other.revocation_list(None)]].concat();
    let message = files.failed_start(&settings);
    assert!(message.contains("CN=ca is not signed by a CA of the truststore"), "{message}");
}

#[test]
fn a_missing_file_is_reported_once_under_its_own_key() {
    let files = Files::new();
    for key in ["milena.ssl.crl.location", "ssl.keystore.location", "ssl.truststore.location"] {
        let missing = format!("{key}={}", files.path("missing"));
        let peers = "inter.broker.listener.name=SSL".to_owned();
        let message = files.failed_start(&[files.stores(), vec![peers, missing.clone()]].concat());
        let problems: Vec<&str> = message.lines().filter(|it| it.contains("not valid")).collect();
        let start = format!("milena: {missing} ");
        assert!(matches!(problems[..], [only] if only.starts_with(&start)), "{message}");
    }
}

#[test]
fn the_command_line_rejects_a_revoked_broker() {
    let files = Files::new();
    let (_broker, address) = files.start(&files.stores());
    let settings = [files.stores(), vec![files.revocation_list(Some("own.pem"))]].concat();
    let output = files.list_topics(&address, &settings).output().unwrap();
    assert!(stderr(&output).contains("Revoked"), "{}", stderr(&output));
}

#[test]
fn without_a_truststore_the_variables_of_openssl_name_the_cas() {
    let files = Files::new();
    let (_broker, address) = files.start(&files.stores());
    fs::create_dir(files.path("cas")).unwrap();
    fs::copy(files.path("ca.pem"), files.path("cas/1a2b3c4d.0")).unwrap();
    for (variable, path, is_trusted) in [
        ("SSL_CERT_FILE", "ca.pem", true),
        ("SSL_CERT_DIR", "cas", true),
        ("SSL_CERT_FILE", "missing.pem", false),
    ] {
        let output = files.list_topics(&address, &[]).env(variable, files.path(path)).output();
        let output = output.unwrap();
        assert_eq!(output.status.success(), is_trusted, "{path}: {}", stderr(&output));
    }
}

#[test]
fn a_zookeeper_client_is_known_by_its_certificate_until_that_is_revoked() {
    let files = Files::new();
    let settings = vec![
        "milena.zookeeper.listeners=127.0.0.1:0,SSL://127.0.0.1:0".to_owned(),
        "listener.name.zookeeper.ssl.client.auth=required".to_owned(),
        files.revocation_list(None),
    ];
    let (broker, _) = files.start(&[files.stores(), settings].concat());
    let mut anonymous = ZooKeeperConnection::open(&broker);
    let connect = |has_certificate: bool| {
        let mut tls = SslConnector::builder(SslMethod::tls_client()).unwrap();
        tls.set_ca_file(files.path("ca.pem")).unwrap();
        if has_certificate {
            tls.set_certificate_file(files.path("own.pem"), SslFiletype::PEM).unwrap();
            tls.set_private_key_file(files.path("own.key"), SslFiletype::PEM).unwrap();
        }
        let socket = socket(&broker.listeners["ZOOKEEPER_SSL"], TIMEOUT)?;
        let stream = tls.build().connect("localhost", socket).ok()?;
        ZooKeeperConnection::handshake(Box::new(stream), None)
    };
    assert!(connect(false).is_none());
    let mut client = connect(true).unwrap();
    let acl = vec![Acl { permissions: Acl::ALL, scheme: "x509", id: "CN=localhost" }];
    let create = Create { acl, ..Create::new("/own", b"", CreateMode::Persistent) };
    client.call(&Request::Create(create)).unwrap();
    client.set("/own", &[1; 500_000], 0).unwrap();
    assert_eq!(anonymous.set("/own", b"", -1), Err(ErrorCode::NoAuth));
    files.revocation_list(Some("own.pem"));
    until("the connection closes", || client.call(&Request::Ping).is_err());
}

/// kazoo would not see the second response until its next ping.
#[test]
fn zookeeper_responses_do_not_share_a_tls_record() {
    let files = Files::new();
    let listener = "milena.zookeeper.listeners=127.0.0.1:0,SSL://127.0.0.1:0".to_owned();
    let (broker, _) = files.start(&[files.stores(), vec![listener]].concat());
    // Waits until the service is available.
    ZooKeeperConnection::open(&broker);
    let mut tls = SslConnector::builder(SslMethod::tls_client()).unwrap();
    tls.set_ca_file(files.path("ca.pem")).unwrap();
    let socket = socket(&broker.listeners["ZOOKEEPER_SSL"], TIMEOUT).unwrap();
    let stream = tls.build().connect("localhost", socket).unwrap();
    let mut stream = ZooKeeperConnection::handshake(Box::new(stream), None).unwrap().stream;
    let mut pings = bytes::BytesMut::new();
    (0..3).for_each(|_| Request::Ping.encode(-2, &mut pings));
    stream.write_all(&pings).unwrap();
    // OpenSSL reads one record at a time.
    let mut record = [0; 1024];
    let length = stream.read(&mut record).unwrap();
    assert_eq!(record[..4], u32::try_from(length - 4).unwrap().to_be_bytes());
}
