//! One principal's way into one cluster, for every kind of client.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use milena_auth::tls::{CertificateStore, ClientTls, client_config};
use milena_client::ClientError;
use milena_client::admin::{Admin, NewTopic};
use milena_client::client::{Client, ClientOptions};
use milena_client::connection::{Connection, ConnectionOptions, Transport};
use milena_client::http_client::{HttpClient, HttpRequest, HttpUrl, header};
use milena_client::security::Security;
use milena_protocol::error_code::ErrorCode;
use tokio::runtime::Builder;

use super::broker::BrokerProgram;
use super::members::NodeProcesses;
use super::plan::ClusterNode;
use super::properties;
use super::secure::{self, ADMINISTRATOR, ClientIdentity, ClusterSecurity};
use crate::error::RunResult;
use crate::retry::retry_for;
use crate::tool;

const MECHANISM: &str = "SCRAM-SHA-512";
/// How long the brokers may take to learn of a new user.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
const LOGIN_PAUSE: Duration = Duration::from_millis(100);
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HTTP_RESPONSE_BYTES: usize = 64 << 20;

/// A SCRAM-SHA-512 user, and the CA by which it verifies the nodes.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub user: String,
    pub password: String,
    pub ca_file: PathBuf,
}

#[derive(Clone, Debug)]
pub struct ClusterAccess {
    program: BrokerProgram,
    /// Every address that a broker can have, including an unused one.
    addresses: Vec<ClusterNode>,
    broker_count: usize,
    follows_manual: bool,
    /// What the paths of the clients' files begin with.
    file_stem: PathBuf,
    credentials: Option<Credentials>,
    zookeeper_identity: Option<ClientIdentity>,
    transport: Transport,
}

impl ClusterAccess {
    /// Returns an access without credentials. The paths of its files begin with `file_stem`.
    pub fn anonymous(members: &NodeProcesses, file_stem: &Path) -> RunResult<Self> {
        let security = members.options().security.as_ref();
        let access = Self {
            program: members.options().broker.clone(),
            addresses: members.broker_addresses(),
            broker_count: members.nodes().iter().filter(|node| node.is_broker).count(),
            follows_manual: members.options().follows_manual,
            file_stem: file_stem.to_owned(),
            credentials: None,
            zookeeper_identity: security.map(ClusterSecurity::zookeeper_identity),
            transport: Transport::default(),
        };
        access.with_credentials(None)
    }

    /// Returns the administrator's access.
    ///
    /// # Errors
    /// With `--secure`, until the first node has written the credentials.
    pub fn administrator(&self, members: &NodeProcesses) -> RunResult<Self> {
        let Some(security) = &members.options().security else { return Ok(self.clone()) };
        let ca_file = self.file_stem.with_extension("pem");
        let password = if security.has_built_in_ca {
            let first =
                members.nodes().iter().find(|it| it.is_controller).ok_or("no controller")?;
            self.trust_cas_of(first)?;
            generated_password(first).ok_or("the first node has no admin.properties")?
        } else {
            fs::copy(security.external_ca(), &ca_file)?;
            secure::password_of(ADMINISTRATOR)
        };
        self.with_credentials(Some(Credentials { user: ADMINISTRATOR.into(), password, ca_file }))
    }

    /// Gives all clients of a cluster with `--secure` the CAs that a node trusts now. A running
    /// Java client does not notice, and works for three rotations.
    pub fn trust_cas_of(&self, node: &ClusterNode) -> io::Result<()> {
        let cas = fs::read_to_string(node.data().join("authority.pem"))?;
        fs::create_dir_all(self.ca_directory())?;
        for ca in cas.split_inclusive("-----END CERTIFICATE-----\n") {
            let hash = tool::output(tool::find("openssl").args(["x509", "-noout", "-hash"]), ca)?;
            secure::write_private(&self.ca_directory().join(format!("{}.0", hash.trim())), ca)?;
        }
        secure::write_private(&self.file_stem.with_extension("pem"), &cas)
    }

    /// librdkafka reads a CA file only once, but searches a directory for each unknown issuer.
    fn ca_directory(&self) -> PathBuf {
        self.file_stem.with_extension("cas")
    }

    fn with_credentials(&self, credentials: Option<Credentials>) -> RunResult<Self> {
        let mut access = Self { credentials, ..self.clone() };
        let properties = access.java_properties();
        write_properties(&access.properties_file(), &properties)?;
        access.transport.security =
            Security::from_properties(&properties.into_iter().collect())?.following_files();
        Ok(access)
    }

    /// Creates a user unless it exists. Each ACL is what follows `milena acl add NAME`. A cluster
    /// without security has no users, and this returns a clone.
    pub fn user(&self, name: &str, acls: &[&str]) -> RunResult<Self> {
        let Some(own) = &self.credentials else { return Ok(self.clone()) };
        for acl in acls {
            let words = ["acl", "add", name].into_iter().chain(acl.split_whitespace());
            self.administer(&words.collect::<Vec<_>>())?;
        }
        let password = secure::password_of(name);
        if !self.properties_file_of(name).exists() {
            let mut command = self.command(&["user", "add", name, "--password-file", "-"])?;
            tool::run(&mut command, &password)?;
        }
        let credentials = Credentials { user: name.into(), password, ..own.clone() };
        let user = self.with_credentials(Some(credentials))?;
        // The ACLs come first in the metadata log, so a broker that knows the user has them too.
        user.await_logins().map(|()| user)
    }

    fn await_logins(&self) -> RunResult {
        let mut pending = VecDeque::from(self.each_address(|it| it.client_address().to_string()));
        for _ in 0..self.broker_count {
            retry_for(LOGIN_TIMEOUT, LOGIN_PAUSE, || {
                let opened = block_on(async { Ok(self.open(&pending[0]).await.map(drop)?) });
                opened.inspect_err(|_| pending.rotate_left(1))
            })?;
            pending.pop_front();
        }
        Ok(())
    }

    pub fn bootstrap(&self) -> String {
        self.each_address(|node| node.client_address().to_string()).join(",")
    }

    pub fn broker_count(&self) -> usize {
        self.broker_count
    }

    /// Returns this access for a client that knows only the addresses of these brokers.
    pub fn through(&self, brokers: Vec<ClusterNode>) -> Self {
        Self { broker_count: brokers.len(), addresses: brokers, ..self.clone() }
    }

    /// Returns whether neither the nodes nor the topics may have settings.
    pub fn follows_manual(&self) -> bool {
        self.follows_manual
    }

    /// Returns the replication factor to request for a topic. With -1, the cluster decides.
    pub fn replication_factor(&self) -> i16 {
        if self.follows_manual { -1 } else { self.broker_count.min(3) as i16 }
    }

    pub fn min_in_sync(&self) -> usize {
        properties::min_in_sync(self.broker_count)
    }

    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    pub async fn connect(&self) -> Result<Client, ClientError> {
        Client::connect_over(self.client_options(), self.transport()).await
    }

    /// Creates a topic unless it exists.
    pub async fn create_topic(&self, topic: &NewTopic) -> RunResult {
        let admin = Admin::new(self.connect().await?);
        match admin.create_topics(std::slice::from_ref(topic), false).await?.pop() {
            Some((name, Err(error))) if error.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                Err(format!("{name}: {error}").into())
            }
            _ => Ok(()),
        }
    }

    /// Connects to one broker.
    pub async fn open(&self, address: &str) -> Result<Connection, ClientError> {
        Connection::open_over(address, self.connection_options(), &self.transport).await
    }

    /// Returns options without security, which is in [`Self::transport`].
    pub fn client_options(&self) -> ClientOptions {
        let connection = self.connection_options();
        ClientOptions { connection, ..ClientOptions::new(&self.bootstrap()) }
    }

    pub fn connection_options(&self) -> ConnectionOptions {
        ConnectionOptions { client_id: "nemesis".to_owned(), ..ConnectionOptions::default() }
    }

    pub fn transport(&self) -> Transport {
        self.transport.clone()
    }

    pub fn librdkafka_properties(&self) -> Vec<(String, String)> {
        self.properties(|Credentials { user, password, ca_file }| {
            let directory = self.ca_directory();
            let cas = if directory.exists() { &directory } else { ca_file };
            [
                ("ssl.ca.location", cas.display().to_string()),
                ("sasl.username", user.clone()),
                ("sasl.password", password.clone()),
            ]
        })
    }

    pub fn java_properties(&self) -> Vec<(String, String)> {
        self.properties(|Credentials { user, password, ca_file }| {
            let login = format!(
                "org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"{user}\" password=\"{password}\";"
            );
            [
                ("ssl.truststore.type", "PEM".to_owned()),
                ("ssl.truststore.location", ca_file.display().to_string()),
                ("sasl.jaas.config", login),
            ]
        })
    }

    fn properties(
        &self,
        of_client: impl Fn(&Credentials) -> [(&'static str, String); 3],
    ) -> Vec<(String, String)> {
        let mut properties = vec![("bootstrap.servers", self.bootstrap())];
        if let Some(credentials) = &self.credentials {
            properties.push(("security.protocol", "SASL_SSL".to_owned()));
            properties.push(("sasl.mechanism", MECHANISM.to_owned()));
            properties.extend(of_client(credentials));
        }
        properties.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
    }

    /// Returns a file with [`Self::java_properties`], in the nodes' `milena.mirror.config.dir`.
    pub fn properties_file(&self) -> PathBuf {
        self.properties_file_of(self.credentials().map_or("anonymous", |it| &it.user))
    }

    fn properties_file_of(&self, user: &str) -> PathBuf {
        format!("{}-{user}.properties", self.file_stem.display()).into()
    }

    /// Returns the data directories of all brokers.
    pub fn data_directories(&self) -> Vec<PathBuf> {
        self.addresses[..self.broker_count].iter().flat_map(ClusterNode::data_directories).collect()
    }

    pub fn binary(&self) -> io::Result<&Path> {
        self.program.milena_binary()
    }

    /// Builds a `milena` command.
    ///
    /// # Errors
    /// When the broker under test is not Milena.
    pub fn command(&self, arguments: &[&str]) -> io::Result<Command> {
        let mut command = Command::new(self.binary()?);
        command.args(arguments).args(["-b", &self.bootstrap(), "--command-config"]);
        command.arg(self.properties_file());
        Ok(command)
    }

    /// Runs a `milena` command and returns its stdout.
    ///
    /// # Errors
    /// When it fails, with its output.
    pub fn administer(&self, arguments: &[&str]) -> io::Result<String> {
        tool::output(&mut self.command(arguments)?, "")
    }

    /// Sends one request with a JSON body, which may be empty. Returns the status and the body.
    pub async fn http(&self, method: &str, url: &str, body: &str) -> RunResult<(u16, String)> {
        let mut request = HttpRequest::new(method.parse()?, HttpUrl::parse(url)?);
        request.body = body.to_owned().into();
        request.headers.insert(header::CONTENT_TYPE, "application/json".parse()?);
        let mut tls = None;
        if let Some(Credentials { user, password, ca_file }) = &self.credentials {
            let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
            request.headers.insert(header::AUTHORIZATION, basic.parse()?);
            let authorities = Some(CertificateStore::read(&fs::read(ca_file)?)?);
            tls = Some(client_config(&ClientTls { authorities, ..ClientTls::default() })?);
        }
        let client = HttpClient::new(tls, HTTP_TIMEOUT, MAX_HTTP_RESPONSE_BYTES);
        let response = client.send(&request).await?;
        Ok((response.status, String::from_utf8(response.body)?))
    }

    pub fn http_url(&self, node: &ClusterNode) -> String {
        node.url(node.http_port, self.credentials.is_some())
    }

    pub fn http_urls(&self) -> Vec<String> {
        self.each_address(|node| self.http_url(node))
    }

    pub fn registry_urls(&self) -> Vec<String> {
        self.each_address(|node| node.url(node.registry_port, self.credentials.is_some()))
    }

    pub fn zookeeper_addresses(&self) -> Vec<String> {
        self.each_address(|node| format!("{}:{}", node.address, node.zookeeper_port))
    }

    /// Returns the certificate that the ZooKeeper listeners of a secure cluster require.
    pub fn zookeeper_identity(&self) -> Option<&ClientIdentity> {
        self.zookeeper_identity.as_ref()
    }

    fn each_address(&self, format: impl Fn(&ClusterNode) -> String) -> Vec<String> {
        self.addresses.iter().map(format).collect()
    }
}

/// Runs requests to completion, whether or not the caller is inside a runtime.
pub(super) fn block_on<T: Send>(
    requests: impl Future<Output = RunResult<T>> + Send,
) -> RunResult<T> {
    let run = || Builder::new_current_thread().enable_all().build()?.block_on(requests);
    std::thread::scope(|scope| scope.spawn(run).join()).map_err(|_| "a request has panicked")?
}

pub fn write_properties(path: &Path, properties: &[(String, String)]) -> io::Result<()> {
    let lines: Vec<_> = properties.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    secure::write_private(path, &lines.concat())
}

fn generated_password(node: &ClusterNode) -> Option<String> {
    let text = fs::read_to_string(node.data().join("admin.properties")).ok()?;
    Some(text.split_once("password=\"")?.1.split_once('"')?.0.to_owned())
}
