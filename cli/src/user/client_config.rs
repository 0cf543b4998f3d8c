//! The configuration files with which the clients of a user authenticate.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_auth::client_properties::{ClientProperties, truststore_pem};
use milena_auth::tls::CertificateStore;
use milena_auth::{properties, text};
use milena_broker::system::private_file;
use milena_client::client::{Client, ClientOptions, Topics};
use milena_client::connection::Transport;
use milena_client::settings::ClientSettings;
use tokio::time::{sleep, timeout};

use crate::connect::{Connect, THIS_MACHINE};
use crate::output::CliError;

/// The most brokers that a file names. One that answers is enough for a client.
const MAX_BROKERS: usize = 5;
/// How long to try to log in as the user, whom other brokers than the controller learn of a moment
/// later.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(4);
/// The delay between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The login for which a file is written.
pub struct NewLogin<'a> {
    /// The user.
    pub user: &'a str,
    /// The password.
    pub password: &'a str,
    /// A mechanism with which the user can log in.
    pub mechanism: &'a str,
}

/// The files that were written.
pub struct ClientFiles {
    /// For Kafka's Java client and tools.
    pub java: PathBuf,
    /// For librdkafka and kcat; none if their format cannot hold the user name or the password.
    pub librdkafka: Option<PathBuf>,
}

/// The file that is meant: without a name it is that of the user.
fn path(file: &str, user: &str) -> PathBuf {
    if file.is_empty() { format!("{user}.properties").into() } else { file.into() }
}

/// Refuses to replace a file that has something else than a login of this user.
///
/// # Errors
/// When there is such a file.
pub fn check_replaceable(file: &str, user: &str) -> Result<(), CliError> {
    let path = path(file, user);
    match text::read_bytes(&path) {
        Ok(content) if !content.is_empty() && !ClientProperties::is_login_of(&content, user) => {
            let path = path.display();
            Err(CliError::Cannot(format!(
                "{path} exists and is no login of {user}; name another file: --client-config=FILE"
            )))
        }
        _ => Ok(()),
    }
}

/// Writes the file, which only this user of the machine may read. It has several brokers of the
/// cluster, and the trusted authorities with which this command has reached it.
///
/// # Errors
/// When the file cannot be written.
pub async fn write(
    file: &str,
    login: NewLogin<'_>,
    connect: &Connect,
    client: &Client,
) -> Result<ClientFiles, CliError> {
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
    // The password is set already. If the cluster does not name its brokers, the file gets the
    // addresses that this command knows.
    let named = match value("clients.bootstrap.servers") {
        // This command has come by the listener of the nodes. Only who comes by that of the
        // clients is told the addresses there.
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
            "the user has the password, but {file} cannot be written: {error}; `milena user \
             password {user} --client-config=FILE` sets another one and writes the file"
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

/// The addresses of several brokers, as this client is told them; none if it is told of none.
async fn brokers(client: &Client) -> Option<String> {
    let metadata = client.refresh(Topics::None, false).await.ok()?;
    let addresses = metadata.brokers.values().take(MAX_BROKERS);
    let addresses: Vec<&str> = addresses.map(|broker| broker.address.as_str()).collect();
    (!addresses.is_empty()).then(|| addresses.join(","))
}

/// The addresses that a client with these properties is told. Tries until it can log in.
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
