//! Settings that protect either work or stop the start, and errors quote no secret.

use milena_cluster::configs::{self, broker_keys};

use crate::config::*;

const CANARY: &str = "canary4f1e";
const SECURITY: &str = "org.apache.kafka.common.security";
const PROVIDERS: &str = "org.apache.kafka.common.config.provider";

fn load(set: &[&str], environment: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let secret = |text: &str| Secret::new(text.to_owned());
    Config::load(&ConfigSources {
        file: None,
        environment: environment.iter().map(|it| (it.0.to_owned(), secret(it.1))).collect(),
        set: set.iter().map(|text| secret(text)).collect(),
    })
}

fn error(set: &[&str]) -> String {
    load(set, &[]).err().unwrap_or_else(|| panic!("{set:?} is accepted")).to_string()
}

/// Everything that a start prints, logs or describes about its configuration.
fn output(result: Result<Config, ConfigError>) -> String {
    match result {
        Ok(config) => {
            let warnings = config.warnings().iter().map(ToString::to_string);
            let settings = config.settings().iter();
            let settings = settings.map(|(key, it)| format!("{key}={}", it.value.display()));
            warnings.chain(settings).collect::<Vec<_>>().join("\n")
        }
        Err(error) => format!("{error}\n{error:?}"),
    }
}

#[test]
fn custom_security_classes_stop_the_start_with_any_prefix() {
    for key in [
        "principal.builder.class",
        "listener.name.plaintext.principal.builder.class",
        "sasl.server.callback.handler.class",
        "listener.name.plaintext.plain.sasl.server.callback.handler.class",
        "listener.name.plaintext.oauthbearer.sasl.oauthbearer.jwt.validator.class",
        "security.providers",
        "ssl.engine.factory.class",
        "ssl.keymanager.algorithm",
        "ssl.provider",
        "ssl.secure.random.implementation",
        "ssl.trustmanager.algorithm",
    ] {
        let error = error(&[&format!("{key}=com.example.Custom")]);
        assert!(error.starts_with(key) && error.contains("remove the key"), "{error}");
    }
}

#[test]
fn kafkas_own_security_classes_are_accepted() {
    let handler = "listener.name.plaintext.oauthbearer.sasl.server.callback.handler.class";
    let set = [
        format!("principal.builder.class={SECURITY}.authenticator.DefaultKafkaPrincipalBuilder"),
        format!("{handler}={SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler"),
        format!("ssl.engine.factory.class={SECURITY}.ssl.DefaultSslEngineFactory"),
        "ssl.secure.random.implementation=SHA1PRNG".to_owned(),
    ];
    let config = load(&set.each_ref().map(String::as_str), &[]).unwrap();
    assert!(config.warnings().is_empty(), "{:?}", config.warnings());
}

#[test]
fn misspelt_and_misplaced_security_keys_stop_the_start() {
    for (setting, advice) in [
        ("ssl.client.auht=required", "did you mean ssl.client.auth?"),
        ("SSL_CLIENT_AUTH=required", "unknown security setting"),
        ("authoriser.class.name=x", "did you mean authorizer.class.name?"),
        ("sasl.oauthbearer.expected.groups=x", "unknown security setting"),
        ("listener.name.plaintext.ssl.clientauth=required", "unknown security setting"),
        ("listeners.name.plaintext.ssl.client.auth=required", "unknown security setting"),
        ("listener.name.plaintext.ssl.client.auth=required", "does not use TLS"),
        ("listener.name.plaintext.plain.ssl.client.auth=required", "a whole listener"),
        ("listener.name.plaintext.scram.connections.max.reauth.ms=1", "scram-sha-256"),
        ("listener.name.plaintext.authorizer.class.name=x", "all listeners"),
    ] {
        let error = error(&[setting]);
        assert!(error.contains(advice), "{setting}: {error}");
    }
    let ignored = error(&["listeners=SASL_SSL://:0", "ssl.client.auth=required"]);
    assert!(ignored.contains("listener.name.sasl_ssl.ssl.client.auth=required"), "{ignored}");
}

#[test]
fn security_keys_of_other_programs_only_warn() {
    let environment = [
        ("KAFKA_SSL_KEYSTORE_FILENAME", "kafka.jks"),
        ("KAFKA_SSL_SERVICE_HOST", "10.0.0.1"),
        ("KAFKA_SSL_PORT_9093_TCP", "tcp://10.0.0.1:9093"),
    ];
    let set = ["security.protocol=SSL", "rsm.config.ssl.keystore.location=/x"];
    assert_eq!(load(&set, &environment).unwrap().warnings().len(), 5);
}

#[test]
fn a_weak_delegation_token_key_warns() {
    let warnings = |key: &str| {
        let config = load(&[&format!("delegation.token.secret.key={key}")], &[]).unwrap();
        config.warnings().iter().map(ToString::to_string).collect::<String>()
    };
    for weak in [CANARY, &"ab".repeat(32)] {
        let warning = warnings(weak);
        assert!(warning.contains("openssl rand") && !warning.contains(weak), "{warning}");
    }
    assert_eq!(warnings("q0Zr7dPpX1yB4kL9sWm2Tn6vHc8uJe3aGf5iOo+/RtY="), "");
}

#[test]
fn a_file_with_one_value_may_have_a_mark_and_a_line_end() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("password"), "\u{feff}hush\r\n").unwrap();
    let class = format!("config.providers.d.class={PROVIDERS}.DirectoryConfigProvider");
    let password = format!("ssl.key.password=${{d:{}:password}}", directory.path().display());
    let config = load(&["config.providers=d", &class, &password], &[]).unwrap();
    assert_eq!(config.get(broker_keys::SSL_KEY_PASSWORD).unwrap().reveal(), "hush");
}

#[test]
fn no_key_displays_a_misplaced_secret() {
    let class = format!("config.providers.env.class={PROVIDERS}.EnvVarConfigProvider");
    let values = [
        "${env:SECRET}".to_owned(),
        format!("https://app:{CANARY}@id.example/keys"),
        format!("-----BEGIN PRIVATE KEY----- {CANARY} -----END PRIVATE KEY-----"),
        format!("/etc/kafkassl.key.password={CANARY}"),
    ];
    let mut leaks = Vec::new();
    // The last setting of the providers' own key would replace the first.
    for key in configs::of_brokers().iter().filter(|key| key.name != "config.providers") {
        for value in &values {
            let set = ["config.providers=env", &class, &format!("{}={value}", key.name)];
            let output = output(load(&set, &[("SECRET", CANARY)]));
            leaks.extend(output.to_lowercase().contains(CANARY).then_some(output));
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n\n"));
}

#[test]
fn lines_of_a_secret_without_continuation_are_not_displayed_as_keys() {
    let text = format!("ssl.key.password=\n{CANARY}\nssl.keystore.key=-----BEGIN\nMI{CANARY}==\n");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    let sources = ConfigSources { file: Some(file.path().to_owned()), ..ConfigSources::default() };
    let output = output(Config::load(&sources));
    assert!(output.contains(":4) is ignored") && !output.contains(CANARY), "{output}");
}
