//! A node whose secret files are a Kubernetes Secret: its renewals and its cipher suites.

use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

use milena_harness::command::{CommandLine as _, assert_contains, stdout_of};
use milena_harness::process::broker::{BROKER, alter, alter_request, until};
use milena_harness::process::{Process, failed_start};
use milena_protocol::api::alter_configs::{
    AlterConfigsConfig, AlterConfigsRequest, AlterConfigsResource,
};
use milena_protocol::error_code::ErrorCode;
use openssl::ssl::{SslConnector, SslMethod, SslStream, SslVerifyMode};
use openssl::x509::X509;

const NEW_KEY: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const BOTH: &str = "serverAuth,clientAuth";
const KEYSTORE: &str = "listener.name.ssl.ssl.keystore.location";
const MUTUAL: &str = "ssl.client.auth=requested";

/// A volume as the kubelet writes it: each file is a link through `..data`, with mode 0440.
struct SecretVolume(tempfile::TempDir);

impl SecretVolume {
    fn new() -> Self {
        let volume = Self(tempfile::tempdir().unwrap());
        for ca in ["old", "new"] {
            volume
                .openssl(&format!("req -x509 {NEW_KEY} -keyout {ca}.key -out {ca} -subj /CN={ca}"));
        }
        volume.openssl(&format!("req {NEW_KEY} -keyout key -out request -subj /CN=localhost"));
        for name in ["keystore", "truststore", "users", "token"] {
            symlink(format!("..data/{name}"), volume.path(name)).unwrap();
        }
        volume.issue("old", BOTH);
        volume.publish("old");
        volume
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn openssl(&self, line: &str) {
        stdout_of(Command::new("openssl").args(line.split(' ')).current_dir(&self.0));
    }

    fn issue(&self, ca: &str, purposes: &str) -> X509 {
        let text = format!("extendedKeyUsage={purposes}\nsubjectAltName=IP:127.0.0.1\n");
        fs::write(self.path("usage"), text).unwrap();
        self.openssl(&format!(
            "x509 -req -in request -CA {ca} -CAkey {ca}.key -CAcreateserial -extfile usage -out own"
        ));
        X509::from_pem(self.read("own").as_bytes()).unwrap()
    }

    /// Replaces all files at once, with the latest certificate and this trusted CA.
    fn publish(&self, ca: &str) {
        let version = tempfile::tempdir_in(&self.0).unwrap().keep();
        for (name, text) in [
            ("keystore", self.read("key") + &self.read("own")),
            ("truststore", self.read(ca)),
            ("users", "admin:secret".to_owned()),
            ("token", "Xq3vT8nLw1ZbK6dYp0RsJ4mHc9GfE2uA7oNi5BtV".to_owned()),
        ] {
            fs::write(version.join(name), text).unwrap();
            fs::set_permissions(version.join(name), Permissions::from_mode(0o440)).unwrap();
        }
        symlink(version, self.path("..next")).unwrap();
        fs::rename(self.path("..next"), self.path("..data")).unwrap();
    }

    fn start(&self, settings: &[&str]) -> Process {
        let own = [
            "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
            "inter.broker.listener.name=SSL",
            &format!("ssl.keystore.location={}", self.path("keystore")),
            &format!("ssl.truststore.location={}", self.path("truststore")),
        ];
        Process::start(&self.0.path().join("data"), &[&own[..], settings].concat())
    }

    fn reload(&self, node: &Process) -> Result<(), String> {
        let request = alter_request(BROKER, "1", &[(KEYSTORE, &self.path("keystore"))]);
        let response = node.connect().ask(&request, 1).responses.remove(0);
        if response.error_code.is_none() { Ok(()) } else { Err(format!("{response:?}")) }
    }
}

fn connect(node: &Process, suite: &str) -> Option<SslStream<TcpStream>> {
    let mut tls = SslConnector::builder(SslMethod::tls_client()).unwrap();
    tls.set_verify(SslVerifyMode::NONE);
    tls.set_ciphersuites(suite).unwrap();
    tls.build().connect("localhost", TcpStream::connect(&node.listeners["SSL"]).unwrap()).ok()
}

fn served(node: &Process) -> X509 {
    connect(node, "TLS_AES_256_GCM_SHA384").unwrap().ssl().peer_certificate().unwrap()
}

#[test]
fn a_renewal_must_be_valid_for_each_use() {
    let volume = SecretVolume::new();
    let node = volume.start(&[MUTUAL]);
    let first = served(&node);
    for (purpose, missing) in [("serverAuth", "clientAuth"), ("clientAuth", "serverAuth")] {
        volume.issue("old", purpose);
        volume.publish("old");
        assert_contains(&volume.reload(&node).unwrap_err(), &[missing]);
        assert_eq!(served(&node), first);
    }
    node.until_prints("cluster health", "the old one stays in use");
}

#[test]
fn health_warns_of_a_missing_usage_from_the_start_until_it_is_renewed() {
    let volume = SecretVolume::new();
    volume.issue("old", "serverAuth");
    volume.publish("old");
    let node = volume.start(&[MUTUAL]);
    node.until_prints("cluster health", "but not for clientAuth");
    volume.issue("old", BOTH);
    volume.publish("old");
    volume.reload(&node).unwrap();
    until("the finding is gone", || !node.run("cluster health").contains("clientAuth"));
}

#[test]
fn a_reload_request_needs_permission() {
    let volume = SecretVolume::new();
    let node = volume.start(&[
        MUTUAL,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:CN=localhost",
    ]);
    let code = alter(&mut node.connect(), BROKER, "1", &[(KEYSTORE, &volume.path("keystore"))]);
    assert_eq!(code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
}

#[test]
fn a_reload_request_is_audited() {
    let volume = SecretVolume::new();
    let node = volume.start(&["milena.audit.topic=audit"]);
    node.run("topic create audit");
    volume.reload(&node).unwrap();
    node.until_prints("topic consume audit --exit", "requested a reload");
}

/// Public CAs issue certificates for servers only.
#[test]
fn a_renewal_needs_no_client_usage_without_mtls() {
    let volume = SecretVolume::new();
    let node = volume.start(&[]);
    let renewed = volume.issue("old", "serverAuth");
    volume.publish("old");
    volume.reload(&node).unwrap();
    assert_eq!(served(&node), renewed);
}

#[test]
fn a_truststore_that_rejects_the_node_waits_for_its_keystore() {
    let volume = SecretVolume::new();
    let node = volume.start(&[MUTUAL]);
    volume.publish("new");
    node.until_prints("cluster health", "truststores");
    let renewed = volume.issue("new", BOTH);
    volume.publish("new");
    volume.reload(&node).unwrap();
    assert_eq!(served(&node), renewed);
}

#[test]
fn alter_configs_reloads_too() {
    let volume = SecretVolume::new();
    let node = volume.start(&[]);
    let renewed = volume.issue("old", BOTH);
    volume.publish("old");
    let value = Some(volume.path("keystore").into());
    let configs = vec![AlterConfigsConfig { name: KEYSTORE.into(), value }];
    let resource =
        AlterConfigsResource { resource_type: BROKER, resource_name: "1".into(), configs };
    let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
    assert_eq!(node.connect().ask(&request, 2).responses[0].error_code, ErrorCode::NONE);
    assert_eq!(served(&node), renewed);
}

#[test]
fn a_reload_request_cannot_name_another_file() {
    let volume = SecretVolume::new();
    let node = volume.start(&[]);
    let code = alter(&mut node.connect(), BROKER, "1", &[(KEYSTORE, &volume.path("own"))]);
    assert_eq!(code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn users_and_provided_values_can_be_in_the_volume() {
    let volume = SecretVolume::new();
    let node = volume.start(&[
        &format!("initial.users.file={}", volume.path("users")),
        "config.providers=d",
        "config.providers.d.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        &format!("delegation.token.secret.key=${{d:{}:token}}", volume.0.path().display()),
    ]);
    assert_contains(&node.run("user list"), &["admin"]);
}

#[test]
fn only_the_listed_cipher_suites_are_used() {
    let volume = SecretVolume::new();
    let node =
        volume.start(&["ssl.cipher.suites=TLS_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA"]);
    assert!(connect(&node, "TLS_AES_256_GCM_SHA384").is_some());
    assert!(connect(&node, "TLS_AES_128_GCM_SHA256").is_none());
}

#[test]
fn cipher_suites_that_cannot_work_stop_the_start() {
    let volume = SecretVolume::new();
    for (suite, reason) in [
        ("TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_AES_256_GCM_SHA384"),
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "type of key"),
    ] {
        let settings = [
            "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
            &format!("ssl.keystore.location={}", volume.path("keystore")),
            &format!("ssl.cipher.suites={suite}"),
        ];
        assert_contains(&failed_start(&volume.0.path().join("data"), &settings), &[reason]);
    }
}
