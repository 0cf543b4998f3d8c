//! The arguments of `milena dev`.

use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args, ValueEnum, value_parser};
use milena_client::admin::NewTopic;
use milena_cluster::metadata::topic_names::check_name;

#[derive(Args, Debug)]
pub struct Dev {
    /// The number of nodes, from 1 to 9. By default 1, or as many as --data has.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=9))]
    pub(super) nodes: Option<u16>,
    /// The Kafka port of the first node; the others take the next ports. With 0, free ports.
    #[arg(long, default_value_t = 0)]
    pub(super) port: u16,
    /// The port of the schema registry. With 0, a free port.
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    pub(super) registry_port: u16,
    /// The port of the console and the REST API. With 0, a free port.
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    pub(super) console_port: u16,
    /// The port for faults. With 0, a free port.
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    pub(super) control_port: u16,
    /// Also serves other containers or machines, which reach this one as HOST. PORT is the first
    /// node's Kafka port for them. Whoever can connect controls the cluster.
    #[arg(long, value_name = "HOST[:PORT]", value_parser = parse_advertised)]
    pub(super) advertise: Option<(String, u16)>,
    /// The IP address on which --advertise listens. By default 0.0.0.0, which is all.
    #[arg(long, value_name = "ADDRESS", requires = "advertise")]
    pub(super) bind: Option<IpAddr>,
    /// What Kafka clients must use. The certificates and the user are created.
    #[arg(long, value_name = "PROTOCOL", value_enum, ignore_case = true, default_value_t)]
    pub(super) security_protocol: SecurityProtocol,
    /// Keeps the data in this directory. By default it is temporary.
    #[arg(long, value_name = "DIR")]
    pub(super) data: Option<PathBuf>,
    /// Creates a topic unless it exists. May be repeated.
    #[arg(long, value_name = "NAME[:PARTITIONS]", value_parser = parse_topic)]
    pub(super) topic: Vec<NewTopic>,
    /// Registers a schema and its imports, as in `orders-value=order.avsc`. May be repeated.
    #[arg(long, value_name = "SUBJECT=FILE", value_parser = parse_schema)]
    pub(super) schema: Vec<(String, PathBuf)>,
    /// Applies a file with topics, schemas, ACLs and quotas, as `milena apply` does. May be
    /// repeated.
    #[arg(long, value_name = "FILE")]
    pub(super) apply: Vec<PathBuf>,
    /// A setting of all nodes, such as `auto.create.topics.enable=false`. May be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) set: Vec<String>,
    /// Prints the addresses as one line of JSON once the cluster is ready. Without a command, exits
    /// when a pipe at standard input closes.
    #[arg(long)]
    pub(super) json: bool,
    /// Returns once the cluster is ready, and leaves it running until --stop. Prints the addresses
    /// as NAME=VALUE lines.
    #[arg(long, short, conflicts_with = "command")]
    pub(super) detach: bool,
    /// Stops the detached cluster with this control URL or that of MILENA_CONTROL_URL, or else
    /// those that were started in this directory.
    #[arg(long, value_name = "URL", exclusive = true)]
    pub(super) stop: Option<Option<String>>,
    /// A command to run once the cluster is ready. The cluster stops when it exits.
    #[arg(last = true)]
    pub(super) command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
#[value(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum SecurityProtocol {
    #[default]
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

fn parse_advertised(text: &str) -> Result<(String, u16), String> {
    let (host, port) = text.split_once(':').unwrap_or((text, "0"));
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_host = (1..=253).contains(&host.len()) && host.bytes().all(is_valid);
    match port.parse() {
        Ok(port) if is_host && host != "0.0.0.0" => Ok((host.to_owned(), port)),
        _ => Err("expected the name or IPv4 address to which clients connect, as in kafka:9092"
            .to_owned()),
    }
}

fn parse_topic(text: &str) -> Result<NewTopic, String> {
    let (name, count) = text.split_once(':').map_or((text, None), |it| (it.0, Some(it.1)));
    check_name(name)?;
    match count.map(str::parse) {
        None => Ok(NewTopic::new(name)),
        Some(Ok(count @ 1..)) => Ok(NewTopic::new(name).partitions(count)),
        Some(_) => Err(format!("expected a positive number of partitions, as in {name}:3")),
    }
}

fn parse_schema(text: &str) -> Result<(String, PathBuf), String> {
    let parts = text.split_once('=').map(|(subject, file)| (subject.to_owned(), file.into()));
    parts.ok_or_else(|| "expected a subject and a file, as in orders-value=order.avsc".to_owned())
}
