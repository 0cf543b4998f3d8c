//! The configuration files with which the clients of a user authenticate.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_auth::client_properties::{ClientProperties, truststore_pem};
use milena_auth::tls::CertificateStore;
use milena_auth::{properties, text};
use milena_client::client::{Client, ClientOptions, Topics};
use milena_client::connection::Transport;
use milena_client::settings::ClientSettings;
use milena_runtime::system::private_file;
use tokio::time::{sleep, timeout};

use crate::connect::{Connect, THIS_MACHINE};
use crate::output::{CliError, CliResult};

/// The maximum number of brokers listed in a file. A client needs only one that responds.
const MAX_BROKERS: usize = 5;
/// How long to retry authenticating as the user. Brokers learn of a new user shortly after the
/// controller does.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(4);
/// The delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The credentials for which a file is written.
pub struct NewLogin<'a> {
    pub user: &'a str,
    pub password: &'a str,
    /// A SASL mechanism with which the user can authenticate.
    pub mechanism: &'a str,
}

/// The files that were written.
pub struct ClientFiles {
    /// For Kafka's Java client and tools.
    pub java: PathBuf,
    /// For librdkafka and kcat; none if their format cannot hold the user name or the password.
    pub librdkafka: Option<PathBuf>,
}

/// Returns the path of the file: `file`, or `USER.properties` if that is empty.
fn path(file: &str, user: &str) -> PathBuf {
    if file.is_empty() { format!("{user}.properties").into() } else { file.into() }
}

/// Checks that the file is missing, empty, or already holds this user's credentials.
///
/// # Errors
/// When the file has other content.
pub fn check_replaceable(file: &str, user: &str) -> CliResult {
    let path = path(file, user);
    match text::read_bytes(&path) {
        Ok(content) if !content.is_empty() && !ClientProperties::is_login_of(&content, user) => {
            let path = path.display();
            Err(CliError::Cannot(format!(
                "{path} exists and does not hold the credentials of {user}; specify another file \
                 with --client-config=FILE"
            )))
        }
        _ => Ok(()),
    }
}

/// Writes the file, readable only by the current OS user. It lists several of the cluster's
/// brokers, and the CA certificates that this command used to connect.
pub async fn write(
    file: &str,
    login: NewLogin<'_>,
    connect: &Connect,
    client: &Client,
) -> CliResult<ClientFiles> {
    let NewLogin { user, password, mechanism } = login;
    let settings = connect.settings()?;
    let value = |key: &str| settings.properties.get(key).filter(|value| !value.is_empty());
    let authorities = trusted_cas(&settings);
    let protocol = value("security.protocol").map_or("PLAINTEXT", String::as_str);
    let mut properties = ClientProperties {
        bootstrap: String::new(),
        mechanism: mechanism.to_owned(),
        user: user.to_owned(),
        password: password.to_owned(),
        authorities,
        is_encrypted: protocol.to_ascii_uppercase().ends_with("SSL"),
    };
    // The password is already set, so do not fail: if the cluster does not list its brokers, use
    // the addresses that this command knows.
    let named = match value("clients.bootstrap.servers") {
        // This command connected through the nodes' listener. The addresses of the client listener
        // are advertised only to connections on that listener.
        Some(clients) => {
            properties.bootstrap.clone_from(clients);
            timeout(LOGIN_TIMEOUT, brokers_seen_by(&properties)).await.ok().flatten()
        }
        None => {
            properties.bootstrap = settings.bootstrap().unwrap_or(THIS_MACHINE).to_owned();
            brokers(client).await
        }
    };
    properties.bootstrap = named.unwrap_or(properties.bootstrap);
    let java = path(file, user);
    let librdkafka = write_files(&java, &properties).map_err(|error| {
        let file = java.display();
        CliError::Cannot(format!(
            "the password is set, but {file} cannot be written: {error}; `milena user password \
             {user} --client-config=FILE` sets a new one and writes the file"
        ))
    })?;
    Ok(ClientFiles { java, librdkafka })
}

/// Writes both formats. Returns the file for librdkafka, if its format can hold the credentials.
fn write_files(java: &Path, properties: &ClientProperties) -> io::Result<Option<PathBuf>> {
    private_file::replace(java, &properties.to_string())?;
    let java = java.to_string_lossy();
    let stem = java.strip_suffix(".properties").unwrap_or(&*java);
    let file = PathBuf::from(format!("{stem}.librdkafka.conf"));
    let ca_file = std::path::absolute(format!("{stem}.librdkafka-ca.pem"))?;
    let Some(content) = properties.to_librdkafka(&ca_file) else {
        // It would have the previous password.
        private_file::remove(&file)?;
        return Ok(None);
    };
    if let Some(pem) = &properties.authorities {
        private_file::replace(&ca_file, pem)?;
    }
    private_file::replace(&file, &content)?;
    Ok(Some(file))
}

/// The CA certificates that clients need, in PEM. They get the certificates and not the path of a
/// truststore, which they may not have.
fn trusted_cas(settings: &ClientSettings) -> Option<String> {
    let value = |key: &str| settings.properties.get(key).map(|value| value.trim());
    // A secure node sets this if clients see another CA than this command does.
    if let Some(pem) = value("clients.ssl.truststore.certificates") {
        return (!pem.is_empty()).then(|| format!("{pem}\n"));
    }
    let value = |key: &str| value(key).filter(|value| !value.is_empty());
    let bytes = match value("ssl.truststore.certificates") {
        Some(pem) => pem.as_bytes().to_vec(),
        None => text::read_bytes(value("ssl.truststore.location")?).ok()?,
    };
    let truststore = CertificateStore::open(&bytes, value("ssl.truststore.password")).ok()?;
    Some(truststore_pem(&truststore))
}

/// Returns the addresses of several brokers as advertised to this client, or `None` if there are
/// none.
async fn brokers(client: &Client) -> Option<String> {
    let metadata = client.refresh(Topics::None, false).await.ok()?;
    let addresses = metadata.brokers.values().take(MAX_BROKERS);
    let addresses: Vec<&str> = addresses.map(|broker| broker.address.as_str()).collect();
    (!addresses.is_empty()).then(|| addresses.join(","))
}

/// Returns the addresses advertised to a client with these properties. Retries until it can
/// authenticate.
async fn brokers_seen_by(properties: &ClientProperties) -> Option<String> {
    let entries = properties::parse(properties.to_string().as_bytes()).ok()?;
    let entries = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
    let settings = ClientSettings { properties: entries, file: None };
    let transport = Transport { security: settings.security().ok()?, ..Transport::default() };
    loop {
        let options = ClientOptions::new(&properties.bootstrap);
        if let Ok(client) = Client::connect_over(options, transport.clone()).await
            && let Some(addresses) = brokers(&client).await
        {
            return Some(addresses);
        }
        sleep(RETRY_INTERVAL).await;
    }
}
