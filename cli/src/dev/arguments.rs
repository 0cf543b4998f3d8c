//! The arguments of `milena dev`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, value_parser};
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
    /// A command to run once the cluster is ready. The cluster stops when it exits.
    #[arg(last = true)]
    pub(super) command: Vec<OsString>,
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
