//! A malformed or misplaced secret appears in no error, in any encoding of the input or the output.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milena_harness::milena;
use milena_harness::rest_client::Rest;

const CANARY: &str = "canary4f1e9b";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SERVE: &str = "serve --set log.dirs=data --set http.listeners=";

/// Fails if the output has the canary as text, or as decimal, hexadecimal or base64 bytes.
fn assert_no_canary(output: &str, case: &str) {
    let bytes = CANARY.as_bytes();
    let compact = output.to_lowercase().replace("\\0", "").replace(['\0', ' '], "");
    for spelling in [
        CANARY.to_owned(),
        bytes.iter().map(u8::to_string).collect::<Vec<_>>().join(","),
        bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
        BASE64.encode(bytes).to_lowercase(),
    ] {
        assert!(!compact.contains(&spelling), "{case}: {output}");
    }
}

/// The text in supported and unsupported encodings.
fn encodings(text: &str) -> [Vec<u8>; 5] {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let latin1 = [text.as_bytes(), b"\n#\xe4"].concat();
    [text.into(), utf16(&marked), marked.into(), utf16(text), latin1]
}

/// Runs a command that must fail, with `content` in the file `input`.
fn assert_fails_without_canary(line: &str, content: &[u8]) {
    let home = tempfile::tempdir().unwrap();
    let input = home.path().join("input");
    fs::write(&input, content).unwrap();
    fs::set_permissions(&input, fs::Permissions::from_mode(0o600)).unwrap();
    let mut command = Command::new(milena());
    command.args(line.split(' ')).current_dir(home.path()).stdin(Stdio::null());
    let output = command.env_clear().env("HOME", home.path()).output().unwrap();
    let case = format!("{line} with {:?}", String::from_utf8_lossy(content));
    assert!(!output.status.success(), "{case}");
    assert_no_canary(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat()), &case);
}

/// Malformed settings that brokers and clients have in common.
fn malformed_tls_settings() -> [String; 4] {
    let pem = format!("-----BEGIN PRIVATE KEY----- {CANARY}! -----END PRIVATE KEY-----");
    [
        format!("ssl.keystore.key={pem}\nssl.keystore.certificate.chain={pem}"),
        format!("ssl.keystore.location={pem}"),
        format!("ssl.keystore.location=C:\\keys\\\nssl.keystore.password={CANARY}"),
        format!("ssl.key.password={CANARY}\\u00"),
    ]
}

#[test]
fn errors_in_the_configuration_of_a_broker_quote_no_secret() {
    let sasl = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=PLAIN,OAUTHBEARER";
    let jaas = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let tls = malformed_tls_settings().map(|it| format!("listeners=SSL://127.0.0.1:0\n{it}"));
    for text in tls.into_iter().chain([
        format!("{sasl}\n{jaas}={PLAIN} user_a=\"{CANARY};"),
        format!("{sasl}\nsasl.oauthbearer.jwks.endpoint.url=ftp://app:{CANARY}@127.0.0.1/"),
    ]) {
        for content in encodings(&text) {
            assert_fails_without_canary(&format!("{SERVE} --config input"), &content);
        }
    }
}

#[test]
fn errors_in_the_configuration_of_a_client_quote_no_secret() {
    let sasl = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";
    let tls = malformed_tls_settings().map(|it| format!("security.protocol=SSL\n{it}"));
    for text in tls.into_iter().chain([
        format!("{sasl}\nsasl.jaas.config={PLAIN} username=a password={CANARY}!;"),
        format!("{sasl} sasl.password={CANARY}"),
        format!("bootstrap.servers=sasl://app:{CANARY}@127.0.0.1:1"),
    ]) {
        for content in encodings(&text) {
            assert_fails_without_canary("profile add test --from input", &content);
        }
    }
}

#[test]
fn errors_in_the_users_file_quote_no_secret() {
    let line =
        format!("{SERVE} --set listeners=PLAINTEXT://127.0.0.1:0 --set initial.users.file=input");
    for text in [format!("admin {CANARY}"), format!("{CANARY}:a\n{CANARY}:b")] {
        for content in encodings(&text) {
            assert_fails_without_canary(&line, &content);
        }
    }
}

#[test]
fn errors_in_the_command_line_quote_no_secret() {
    for line in [
        format!("serve --set ssl.key.password= {CANARY}"),
        format!("--set ssl.key.password= {CANARY}"),
        format!("serve --join {CANARY}/{CANARY}/{CANARY}"),
        format!("user add alice {CANARY}"),
        format!("user add alice --password={CANARY}"),
        format!("topic list -b app:{CANARY}@127.0.0.1"),
    ] {
        assert_fails_without_canary(&line, b"");
    }
}

#[test]
fn errors_in_a_json_body_quote_no_value() {
    let rest = Rest::start();
    let body = format!(r#"{{"topic_name": "a", "configs": "ssl.key.password={CANARY}"}}"#);
    let response = rest.call("POST", &rest.at("/topics"), &body);
    assert!(response.status == 400 && response.body.contains("expected"), "{response:?}");
    assert_no_canary(&response.body, &body);
}
