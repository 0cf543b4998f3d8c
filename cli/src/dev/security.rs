//! The certificates, the user and the settings of `--security-protocol`.
//!
//! They let a client use its production code paths, and protect nothing: the password is fixed, and
//! the nodes keep a PLAINTEXT listener on loopback.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use milena_auth::authority::Authority;
use milena_auth::jaas::{self, LoginModule};
use milena_auth::properties::write_entry;
use milena_runtime::system::private_file;
use serde_json::{Map, Value};

use super::arguments::SecurityProtocol;

pub const USER: &str = "dev";
pub const PASSWORD: &str = "dev-secret";
const MECHANISM: &str = "SCRAM-SHA-256";
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

const CA_FILE: &str = "ca.pem";
const CA_KEY_FILE: &str = "ca.key";
const KEYSTORE_FILE: &str = "node.pem";
const CLIENT_FILE: &str = "client.properties";

pub struct ClientSecurity {
    pub protocol: SecurityProtocol,
    /// The cluster's directory, whose path is UTF-8.
    pub directory: PathBuf,
}

impl ClientSecurity {
    /// Returns the settings of a node whose clients use the listeners with these names.
    pub fn node_settings(&self, listeners: &[&str]) -> Vec<String> {
        let mut settings = Vec::new();
        if self.protocol.has_tls() {
            settings.push(format!("ssl.keystore.location={}", self.path(KEYSTORE_FILE)));
        }
        if self.protocol.has_sasl() {
            settings.push("sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned());
            let users = jaas::format(LoginModule::Plain, [(format!("user_{USER}"), PASSWORD)]);
            settings.extend(listeners.iter().map(|name| {
                format!("listener.name.{}.plain.sasl.jaas.config={users}", name.to_lowercase())
            }));
        }
        settings
    }

    /// Returns the settings of a client, by librdkafka's names.
    pub fn client_properties(&self) -> Map<String, Value> {
        let (has_tls, has_sasl) = (self.protocol.has_tls(), self.protocol.has_sasl());
        let ca_file = self.path(CA_FILE);
        let all = [
            (has_tls || has_sasl, "security.protocol", self.protocol.name()),
            (has_sasl, "sasl.mechanism", MECHANISM),
            (has_sasl, "sasl.username", USER),
            (has_sasl, "sasl.password", PASSWORD),
            (has_tls, "ssl.ca.location", ca_file.as_str()),
        ];
        all.iter().filter(|it| it.0).map(|it| (it.1.to_owned(), Value::from(it.2))).collect()
    }

    /// Returns the path of the file for Java clients and `milena`, unless they need none.
    pub fn client_config(&self) -> Option<String> {
        (self.protocol != SecurityProtocol::Plaintext).then(|| self.path(CLIENT_FILE))
    }

    /// Writes the files that the settings name. `advertised_host` goes into the certificate.
    pub fn write_files(&self, bootstrap: &str, advertised_host: Option<&str>) -> io::Result<()> {
        let Some(client_config) = self.client_config() else { return Ok(()) };
        let mut entries = vec![
            ("bootstrap.servers", bootstrap.to_owned()),
            ("security.protocol", self.protocol.name().to_owned()),
        ];
        if self.protocol.has_sasl() {
            let login = [("username", USER), ("password", PASSWORD)];
            entries.push(("sasl.mechanism", MECHANISM.to_owned()));
            entries.push(("sasl.jaas.config", jaas::format(LoginModule::Scram, login)));
        }
        if self.protocol.has_tls() {
            let authority = self.authority()?;
            let hosts = ["127.0.0.1", "localhost"].into_iter().chain(advertised_host);
            let hosts: Vec<String> = hosts.map(str::to_owned).collect();
            let keystore = authority.certify_node(&hosts, SystemTime::now(), CERTIFICATE_LIFETIME);
            let keystore = keystore.map_err(io::Error::other)?;
            private_file::replace(&self.directory.join(KEYSTORE_FILE), &keystore)?;
            // Not by its path, so that a copy of the file works in another container.
            entries.push(("ssl.truststore.type", "PEM".to_owned()));
            let certificate = authority.certificate_pem().trim_end().to_owned();
            entries.push(("ssl.truststore.certificates", certificate));
        }
        let mut text = String::new();
        for (key, value) in entries {
            write_entry(&mut text, key, &value).map_err(io::Error::other)?;
        }
        fs::write(client_config, text)
    }

    /// Returns the CA of an earlier start, which clients may have copied, or else a new one.
    fn authority(&self) -> io::Result<Authority> {
        let read = |name| fs::read_to_string(self.directory.join(name)).unwrap_or_default();
        if let Ok(kept) = Authority::read(&read(CA_FILE), &read(CA_KEY_FILE)) {
            return Ok(kept);
        }
        let authority = Authority::create(SystemTime::now()).map_err(io::Error::other)?;
        private_file::replace(&self.directory.join(CA_KEY_FILE), &authority.key_pem())?;
        fs::write(self.directory.join(CA_FILE), authority.certificate_pem())?;
        Ok(authority)
    }

    fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }
}
