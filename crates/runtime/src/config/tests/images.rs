//! The variables of container images and of applications.

use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;

use super::{TestConfig, broker_keys};
use crate::config::Config;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
/// Three listeners with SASL.
const LISTENERS: [&str; 6] = [
    "listeners=CLIENT://:0,INTERNAL://:0,CONTROLLER://:0",
    "listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,\
     CONTROLLER:SASL_PLAINTEXT",
    "controller.listener.names=CONTROLLER",
    "inter.broker.listener.name=INTERNAL",
    "sasl.mechanism.controller.protocol=PLAIN",
    "sasl.mechanism.inter.broker.protocol=PLAIN",
];

fn plain_users(config: &Config, listener: &str) -> Vec<String> {
    let users = config.listener_security[listener].sasl.as_ref().unwrap().plain_users.iter();
    users.map(|(name, password)| format!("{name}:{}", password.reveal())).collect()
}

fn with_jaas_file(text: &str, config: TestConfig) -> Result<Config, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let options = format!("-Xmx1g -Djava.security.auth.login.config={}", file.path().display());
    let config = config.and_variable("KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN");
    config.and_variable("KAFKA_OPTS", &options).load().map_err(|error| error.to_string())
}

fn bitnami() -> TestConfig {
    TestConfig::set(&LISTENERS)
        .and_variable("KAFKA_CLIENT_USERS", "ann,bob@shop")
        .and_variable("KAFKA_CONTROLLER_PASSWORD", "c,c")
        .and_variable("KAFKA_INTER_BROKER_USER", "node")
}

#[test]
fn variables_of_clients_are_ignored_with_a_warning() {
    for (name, value) in [
        ("KAFKA_SASL_USERNAME", "app"),
        ("KAFKA_SASL_PASSWORD", ""),
        ("KAFKA_SSL_CA_LOCATION", "/ca.pem"),
        ("KAFKA_SSL_CERT_FILE", "/client.pem"),
        ("KAFKA_SSL_ENABLED", "false"),
        ("KAFKA_COMPRESSION_TYPE", "none"),
    ] {
        let config = TestConfig::default().and_variable(name, value).load().unwrap();
        let warning = config.warnings()[0].to_string();
        assert!(warning.contains(name) && warning.contains("clients"), "{warning}");
    }
}

#[test]
fn variables_that_may_protect_the_broker_stop_the_start() {
    for (name, value) in [
        ("KAFKA_SSL_CLIENT_AUHT", "required"),
        ("KAFKA_SASL_ENABLED_MECHANISM", "PLAIN"),
        ("KAFKA_SSL_ENABLED", "true"),
        ("KAFKA_SSL_CRL_LOCATION", "/crl.pem"),
        ("KAFKA_CFG_SSL_CA_LOCATION", "/ca.pem"),
    ] {
        assert!(TestConfig::default().and_variable(name, value).load().is_err(), "{name}");
    }
}

#[test]
fn an_ssl_listener_of_bitnami_must_say_whether_clients_need_certificates() {
    let is_open = |name: &str, value: &str| {
        let config = TestConfig::default().and_variable("KAFKA_CFG_LISTENERS", "SSL://:0");
        // There is no keystore either.
        let error = config.and_variable(name, value).load().err().unwrap();
        error.to_string().contains("without a certificate")
    };
    assert!(is_open("KAFKA_CFG_NODE_ID", "0"));
    assert!(!is_open("KAFKA_CFG_SSL_CLIENT_AUTH", "none"));
    assert!(!is_open("KAFKA_TLS_SSL_CLIENT_AUTH", "required"));
}

#[test]
fn a_credentials_file_supplies_a_password() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "\u{feff}hush\r\n").unwrap();
    let path = file.path().to_str().unwrap();
    let config = TestConfig::default().and_variable("KAFKA_SSL_KEY_CREDENTIALS", path);
    assert_eq!(config.load().unwrap().get(broker_keys::SSL_KEY_PASSWORD).unwrap().reveal(), "hush");
}

#[test]
fn credentials_that_do_not_fit_a_directly_set_keystore_are_ignored_with_a_warning() {
    let (now, names) = (SystemTime::now(), ["localhost".to_owned()]);
    let pem = Authority::create(now).unwrap().certify_node(&names, now, Duration::from_secs(600));
    let directory = tempfile::tempdir().unwrap();
    let [store, password] = ["store", "password"].map(|name| directory.path().join(name));
    std::fs::write(&store, pem.unwrap()).unwrap();
    std::fs::write(&password, "hush").unwrap();
    let config = TestConfig::set(&["listeners=PLAINTEXT://:0,SSL://:0"])
        .and_variable("KAFKA_SSL_KEYSTORE_LOCATION", store.to_str().unwrap())
        .and_variable("KAFKA_SSL_KEYSTORE_CREDENTIALS", password.to_str().unwrap());
    let warning = config.load().unwrap().warnings()[0].to_string();
    assert!(warning.contains("CREDENTIALS are ignored"), "{warning}");
}

#[test]
fn a_missing_credentials_file_is_reported_without_its_name() {
    let config = TestConfig::set(&["listeners=SSL://:0"]);
    let config = config.and_variable("KAFKA_SSL_KEY_CREDENTIALS", "hush");
    let error = config.load().err().unwrap().to_string();
    assert!(error.starts_with("KAFKA_SSL_KEY_CREDENTIALS") && !error.contains("hush"), "{error}");
}

#[test]
fn a_setting_precedes_the_listeners_jaas_section_and_that_the_common_one() {
    let text = format!(
        "// ZooKeeper\r\nClient {{ org.example.Digest required a=\"}}\"; }};\r\n\
         KafkaServer {{ {PLAIN} username=node password=n user_node=n; }};\r\n\
         client.KafkaServer {{ {PLAIN} user_ann=\"a\\\"\"; }};"
    );
    let own = format!("{PLAIN} username=voter password=v user_voter=v;");
    let config = TestConfig::set(&LISTENERS)
        .and_variable("KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG", &own);
    let config = with_jaas_file(&text, config).unwrap();
    let users = ["CONTROLLER", "CLIENT", "INTERNAL"].map(|it| plain_users(&config, it).concat());
    assert_eq!(users, ["voter:v", "ann:a\"", "node:n"]);
}

#[test]
fn a_bad_jaas_file_stops_the_start_without_being_quoted() {
    for text in [
        format!("KafkaClient {{ {PLAIN} password=hush; }};"),
        format!("KafkaServer {{ {PLAIN} password=hush }};"),
        format!("KafkaServer {{ {PLAIN} password=hush;"),
        format!("KafkaServer {{ {PLAIN} user_a=hush; org.example.Ldap required; }};"),
        "hush".to_owned(),
    ] {
        let error = with_jaas_file(&text, TestConfig::set(&LISTENERS)).err().unwrap();
        assert!(error.contains("KAFKA_OPTS") && !error.contains("hush"), "{text}: {error}");
    }
}

#[test]
fn bitnamis_users_reach_only_their_listeners() {
    let config = bitnami().and_variable("KAFKA_CLIENT_PASSWORDS", "a;b");
    let config = config.and_variable("KAFKA_INTER_BROKER_PASSWORD", "n").load().unwrap();
    assert_eq!(plain_users(&config, "CLIENT"), ["ann:a", "bob@shop:b"]);
    assert_eq!(plain_users(&config, "INTERNAL"), ["ann:a", "bob@shop:b", "node:n"]);
    assert_eq!(plain_users(&config, "CONTROLLER"), ["controller_user:c,c"]);
    assert_eq!(config.listener_security["CONTROLLER"].sasl.as_ref().unwrap().mechanisms.len(), 1);
    let with_scram: Vec<_> = config.initial_users.iter().map(|user| &user.name).collect();
    assert_eq!(with_scram, ["ann", "bob@shop"]);
}

#[test]
fn a_dedicated_controller_creates_bitnamis_scram_users() {
    let config = TestConfig::set(&[
        "process.roles=controller",
        "listeners=CONTROLLER://:0",
        "controller.listener.names=CONTROLLER",
    ]);
    let config = config.and_variable("KAFKA_CLIENT_PASSWORDS", "a").load().unwrap();
    assert_eq!(config.initial_users.len(), 1);
}

#[test]
fn a_missing_password_of_bitnami_has_no_default() {
    for (passwords, missing) in
        [("a", "KAFKA_CLIENT_PASSWORDS"), ("a,b", "KAFKA_INTER_BROKER_PASSWORD")]
    {
        let error = bitnami().and_variable("KAFKA_CLIENT_PASSWORDS", passwords).load().err();
        assert!(error.as_ref().unwrap().to_string().starts_with(missing), "{error:?}");
    }
}
