//! How clients reach the cluster: ports, URLs, other hosts, TLS and SASL.

use std::fs;
use std::net::Ipv4Addr;

use milena_harness::command::{CommandLine, assert_contains, milena_at, stdout_of};
use milena_harness::process::Connection;
use milena_protocol::api::metadata::MetadataRequest;
use tokio::net::TcpSocket;

use super::fixture::{Dev, dev_line, http};

#[test]
fn the_registry_and_the_console_keep_their_urls_without_the_first_node() {
    let reserved = TcpSocket::new_v4().unwrap();
    reserved.set_reuseaddr(true).unwrap();
    reserved.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let port = reserved.local_addr().unwrap().port();
    let dev = Dev::start(&format!("--nodes 3 --registry-port {port}"));
    assert!(dev.text("schema_registry_url").ends_with(&format!(":{port}")));
    for action in ["freeze", "kill"] {
        dev.run(&format!("fault {action} 1"));
        for (url, request) in [("schema_registry_url", "GET /"), ("console_url", "GET /healthz")] {
            let status = http(dev.text(url), request, "Host: localhost", "").status;
            assert_eq!(status, 200, "{url} after {action}");
        }
    }
}

#[test]
fn other_hosts_get_the_advertised_name_and_this_one_keeps_loopback() {
    let dev = Dev::start("--nodes 2 --advertise kafka.example --bind 127.0.0.2");
    let advertised = |field: &str| dev.ready["advertised"][field].as_str().unwrap();
    let resolve = |field| advertised(field).replace("kafka.example", "127.0.0.2");
    let brokers = |mut connection: Connection| {
        let mut brokers = connection.ask(&MetadataRequest::default(), 12).brokers;
        brokers.sort_by_key(|it| it.node_id);
        Vec::from_iter(brokers.iter().map(|it| format!("{}:{}", it.host, it.port))).join(",")
    };
    let first = Connection::open(resolve("bootstrap_servers").split(',').next().unwrap());
    assert_eq!(brokers(first.unwrap()), advertised("bootstrap_servers"));
    assert_eq!(brokers(dev.connect(1)), dev.text("bootstrap_servers"));
    for (url, request) in [
        ("schema_registry_url", "GET /subjects"),
        ("console_url", "GET /console/topics"),
        ("control_url", "GET /faults"),
    ] {
        assert_eq!(http(&resolve(url), request, "Host: kafka.example", "").status, 200, "{url}");
        assert_eq!(http(&resolve(url), request, "Host: site.invalid", "").status, 421, "{url}");
    }
}

#[test]
fn a_command_gets_the_settings_of_each_security_protocol() {
    let script =
        r#"echo sent | "$0" topic produce t && "$0" topic consume t -o beginning -c 1; env"#;
    for protocol in ["SSL", "SASL_PLAINTEXT", "SASL_SSL"] {
        let mut line = dev_line(&format!("--topic t --security-protocol {protocol} -- sh -c"));
        let output = stdout_of(line.args([script, milena_harness::milena()]));
        assert_contains(&output, &["sent\n", &format!("KAFKA_SECURITY_PROTOCOL={protocol}\n")]);
    }
}

#[test]
fn every_node_accepts_the_user_with_each_mechanism_and_no_other_password() {
    let dev = Dev::start("--nodes 2 --security-protocol sasl_ssl");
    let authenticates = |mechanism: &str, password: &str| {
        let mut command =
            milena_at(dev.ready["nodes"][1]["address"].as_str().unwrap(), "topic list");
        for (key, value) in dev.ready["client_properties"].as_object().unwrap() {
            let name = format!("MILENA_CLIENT_{}", key.replace('.', "_").to_uppercase());
            command.env(name, value.as_str().unwrap());
        }
        command.env("MILENA_CLIENT_SASL_MECHANISM", mechanism);
        command.env("MILENA_CLIENT_SASL_PASSWORD", password).output().unwrap().status.success()
    };
    for mechanism in ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"] {
        assert!(authenticates(mechanism, "dev-secret"), "{mechanism}");
    }
    assert!(!authenticates("PLAIN", "wrong"));
}

#[test]
fn kept_data_gains_the_user_and_keeps_its_ca() {
    let data = tempfile::tempdir().unwrap();
    let start = |protocol: &str| {
        let mut line = dev_line(&format!("--security-protocol {protocol} --data"));
        stdout_of(line.arg(data.path()).args(["--", milena_harness::milena(), "topic", "list"]));
        fs::read_to_string(data.path().join("ca.pem")).unwrap()
    };
    let first = start("SSL");
    assert_eq!([start("SASL_SSL"), start("SASL_SSL")], [first.as_str(); 2]);
}

#[test]
fn the_exemptions_from_a_proxy_keep_their_hosts() {
    let mut line = dev_line("-- printenv NO_PROXY");
    line.env("http_proxy", "http://127.0.0.1:1").env_remove("no_proxy");
    let output = stdout_of(line.env("NO_PROXY", "a.test b.test, c.test"));
    assert_contains(&output, &["\na.test,b.test,c.test,127.0.0.1\n"]);
}

#[test]
fn the_urls_bypass_a_proxy() {
    let script = r#"curl -sS --fail "$SCHEMA_REGISTRY_URL/subjects" "$MILENA_CONTROL_URL/faults""#;
    for (exempt, host) in [("localhost", "localhost"), ("example.org", "127.0.0.1")] {
        let mut line = dev_line("-- sh -c");
        line.arg(script).env("http_proxy", "http://127.0.0.1:1");
        let output = stdout_of(line.env("NO_PROXY", exempt).env_remove("no_proxy"));
        assert_contains(&output, &[&format!(r#""control_url":"http://{host}:"#), "\n[][]"]);
    }
}
