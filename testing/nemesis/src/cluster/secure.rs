//! TLS, SCRAM and ACLs for the nodes: with Kafka's settings and an external CA, or with `--secure`.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::ValueEnum;

use super::plan::ClusterNode;
use crate::tool;

/// The super user.
pub const ADMINISTRATOR: &str = "admin";

/// Certificates are valid from long ago, because the clock of a node may be days behind. Only
/// `openssl ca` can set that date in every version of OpenSSL.
const CA_CONFIG: &str = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\nserial=serial\n\
    new_certs_dir=.\nprivate_key=ca.key\ncertificate=ca.pem\ndefault_md=sha256\npolicy=policy\n\
    default_startdate=200101000000Z\ndefault_days=3650\n[policy]\ncommonName=supplied\n\
    [root]\nbasicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign\n\
    subjectKeyIdentifier=hash\n\
    [leaf]\nbasicConstraints=CA:FALSE\nauthorityKeyIdentifier=keyid\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SecurityKind {
    None,
    ExternalCa,
    /// `--secure`: the first node creates the CA, and the others join with tokens.
    BuiltInCa,
}

/// The key and the certificate of a client, in PEM.
#[derive(Clone, Debug)]
pub struct ClientIdentity {
    pub key: PathBuf,
    pub certificate: PathBuf,
}

/// The files of a secure cluster. The external CA also signs the certificate of ZooKeeper clients.
#[derive(Clone, Debug)]
pub struct ClusterSecurity {
    directory: PathBuf,
    pub has_built_in_ca: bool,
}

impl ClusterSecurity {
    /// Creates the files in a new directory. The nodes share one certificate for all their
    /// addresses, so that they can swap these.
    pub fn create(
        kind: SecurityKind,
        directory: PathBuf,
        nodes: &[ClusterNode],
    ) -> io::Result<Option<Self>> {
        if kind == SecurityKind::None {
            return Ok(None);
        }
        fs::create_dir_all(&directory)?;
        let write = |name: &str, text: &str| write_private(&directory.join(name), text);
        let read = |name: &str| fs::read_to_string(directory.join(name));
        let openssl = |line: String| {
            tool::run(tool::find("openssl").args(line.split(' ')).current_dir(&directory), "")
        };
        let names: Vec<String> = nodes.iter().map(|node| format!("IP:{}", node.address)).collect();
        write("ca.conf", &format!("{CA_CONFIG}subjectAltName={}\n", names.join(",")))?;
        write("index", "")?;
        write("serial", "01\n")?;
        for (name, role) in [("ca", "root -selfsign"), ("node", "leaf"), ("nemesis", "leaf")] {
            openssl(format!(
                "req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name} \
                 -keyout {name}.key -out request"
            ))?;
            openssl(format!(
                "ca -batch -notext -config ca.conf -in request -out {name}.pem -extensions {role}"
            ))?;
        }
        write("keystore.pem", &(read("node.key")? + &read("node.pem")?))?;
        write("users", &format!("{ADMINISTRATOR}:{}\n", password_of(ADMINISTRATOR)))?;
        Ok(Some(Self { directory, has_built_in_ca: kind == SecurityKind::BuiltInCa }))
    }

    /// Returns the path of the keystore that all nodes share.
    pub fn keystore(&self) -> PathBuf {
        self.directory.join("keystore.pem")
    }

    /// Renews the nodes' certificate without `clientAuth`. Returns a keystore with it.
    pub fn issue_for_servers_only(&self) -> io::Result<String> {
        let read = |name: &str| fs::read_to_string(self.directory.join(name));
        let openssl = |line: &str| {
            let mut command = tool::find("openssl");
            tool::output(command.args(line.split(' ')).current_dir(&self.directory), "")
        };
        // The last section is that of the leaves.
        let config = read("ca.conf")? + "extendedKeyUsage=serverAuth\n";
        fs::write(self.directory.join("servers.conf"), config)?;
        // The CA rejects a subject that it remembers.
        fs::write(self.directory.join("index"), "")?;
        openssl("req -new -key node.key -subj /CN=node -out request")?;
        let issued =
            openssl("ca -batch -notext -config servers.conf -in request -extensions leaf")?;
        Ok(read("node.key")? + &issued)
    }

    pub fn external_ca(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    pub fn zookeeper_identity(&self) -> ClientIdentity {
        let [key, certificate] = ["nemesis.key", "nemesis.pem"].map(|it| self.directory.join(it));
        ClientIdentity { key, certificate }
    }

    /// Returns the lines of a node's settings file, except for its listeners.
    pub fn node_settings(&self, node: &ClusterNode, has_combined_nodes: bool) -> String {
        if self.has_built_in_ca {
            return String::new();
        }
        let (directory, password) = (self.directory.display(), password_of("node"));
        let mut among_nodes = if has_combined_nodes {
            // These use the clients' listener. SCRAM cannot serve a quorum that shares it, because
            // its users are in the metadata.
            format!(
                "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN\n\
                 sasl.mechanism.inter.broker.protocol=PLAIN\n\
                 listener.name.sasl_ssl.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"node\" password=\"{password}\" user_node=\"{password}\";\n"
            )
        } else {
            "sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256\n".to_owned()
        };
        if !node.has_one_listener() {
            let listener = if node.is_controller { "controller" } else { "replication" };
            among_nodes += &format!("listener.name.{listener}.ssl.client.auth=required\n");
        }
        format!(
            "{among_nodes}\
             ssl.keystore.location={directory}/keystore.pem\n\
             ssl.truststore.location={directory}/ca.pem\n\
             initial.users.file={directory}/users\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:{ADMINISTRATOR};User:node;User:CN=node\n"
        )
    }
}

/// Returns the password of a user that the tests create.
pub fn password_of(user: &str) -> String {
    format!("the-test-password-of-{user}")
}

/// Replaces a file atomically with one that only this user can read.
pub fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut options = fs::File::options();
    options.create(true).write(true).truncate(true).mode(0o600);
    options.open(&temporary)?.write_all(text.as_bytes())?;
    fs::rename(temporary, path)
}
