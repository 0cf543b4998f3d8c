//! `milena fault`: a client of the control server of `milena dev`.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use milena_client::http_client::{HttpClient, HttpRequest, HttpUrl, Method};
use milena_reports::dev::cluster::{DevNode, NodeAction};
use milena_reports::dev::rules::{ACTIONS, FaultRule, RuleReport};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::connect::block_on;
use crate::output::{CliError, CliResult, write_json};
use crate::table::{Table, printable};

/// Longer than the server waits for a restart.
const TIMEOUT: Duration = Duration::from_secs(70);
const MAX_RESPONSE_BYTES: usize = 128 << 20;
const URL_ADVICE: &str = "set --url or MILENA_CONTROL_URL to the URL for faults that `milena dev` \
                          prints; `milena serve` injects none";

/// The arguments of `milena fault`.
#[derive(Args, Debug)]
pub struct Fault {
    #[command(subcommand)]
    command: FaultCommand,
    /// The URL for faults that `milena dev` prints.
    #[arg(long, global = true, env = "MILENA_CONTROL_URL", hide_env_values = true)]
    url: Option<String>,
    /// Prints JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum FaultCommand {
    /// Add a rule that fails or delays the requests of clients.
    #[command(after_help = "\
Examples:
  milena fault add drop-response --api Produce --topic orders --count 1
  milena fault add error --api OffsetCommit --group billing --error REBALANCE_IN_PROGRESS
  milena fault add delay --api Fetch --delay-ms 500")]
    Add(AddRule),
    /// List the states of the nodes, and the rules with their hits.
    #[command(after_help = "Example:\n  milena fault list")]
    List,
    /// Remove a rule, or all rules. The requests that they delay continue.
    #[command(after_help = "Examples:\n  milena fault remove 1\n  milena fault remove --all")]
    Remove {
        /// The id of the rule.
        #[arg(required_unless_present = "all")]
        id: Option<u64>,
        /// Removes all rules.
        #[arg(long, conflicts_with = "id")]
        all: bool,
    },
    /// Kill a node with SIGKILL.
    #[command(after_help = "Example:\n  milena fault kill 1")]
    Kill(NodeChoice),
    /// Freeze a node with SIGSTOP. Its connections stay open.
    #[command(after_help = "Example:\n  milena fault freeze 1")]
    Freeze(NodeChoice),
    /// Let a frozen node continue.
    #[command(after_help = "Example:\n  milena fault resume 1")]
    Resume(NodeChoice),
    /// Start a node again with its ports and data, after killing it if it runs.
    #[command(after_help = "Example:\n  milena fault restart 1")]
    Restart(NodeChoice),
}

#[derive(Args, Debug)]
struct NodeChoice {
    /// The id of the node, from 1.
    node: u16,
}

#[derive(Args, Debug)]
struct AddRule {
    /// What happens to a request. drop-response applies it, and then closes the connection.
    #[arg(value_parser = ACTIONS)]
    action: String,
    /// The Kafka API, such as Produce, Fetch, OffsetCommit or EndTxn.
    #[arg(long)]
    api: String,
    /// The error to return, such as NOT_ENOUGH_REPLICAS.
    #[arg(long, value_name = "NAME", required_if_eq("action", "error"))]
    error: Option<String>,
    /// The delay, in milliseconds.
    #[arg(long, value_name = "MS", required_if_eq("action", "delay"))]
    delay_ms: Option<u64>,
    /// Only requests for this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Only requests for this partition of the topic.
    #[arg(long, value_name = "INDEX", requires = "topic")]
    partition: Option<i32>,
    /// Only requests for this group.
    #[arg(long)]
    group: Option<String>,
    /// Only requests with this client id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Only requests to this node.
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Only this many requests. By default, the rule applies until it is removed.
    #[arg(long)]
    count: Option<u64>,
}

impl From<AddRule> for FaultRule {
    fn from(rule: AddRule) -> Self {
        let AddRule {
            action,
            api,
            error,
            delay_ms,
            topic,
            partition,
            group,
            client_id,
            node,
            count,
        } = rule;
        Self { api, action, error, delay_ms, topic, partition, group, client_id, node, count }
    }
}

pub fn run(arguments: Fault, out: &mut impl Write) -> CliResult {
    let url = arguments.url.and_then(|url| HttpUrl::parse(&url).ok());
    let url = &url.ok_or_else(|| CliError::Usage(URL_ADVICE.to_owned()))?;
    // Every command starts with this, because the console's URL is easily mistaken for this one.
    let nodes: Vec<DevNode> = parse(&send(url, Method::GET, "cluster", None)?.1["nodes"])?;
    let (response, text) = match arguments.command {
        FaultCommand::Add(rule) => {
            let added = call(url, Method::POST, "faults", Some(json!(FaultRule::from(rule))))?;
            let id = parse::<RuleReport>(&added)?.id;
            (added, format!("added rule {id}\n"))
        }
        FaultCommand::List => list(url, &nodes)?,
        FaultCommand::Remove { id: Some(id), .. } => (
            call(url, Method::DELETE, &format!("faults/{id}"), None)?,
            format!("removed rule {id}\n"),
        ),
        FaultCommand::Remove { .. } => {
            (call(url, Method::DELETE, "faults", None)?, "removed all rules\n".to_owned())
        }
        FaultCommand::Kill(it) => act(url, it.node, NodeAction::Kill)?,
        FaultCommand::Freeze(it) => act(url, it.node, NodeAction::Freeze)?,
        FaultCommand::Resume(it) => act(url, it.node, NodeAction::Resume)?,
        FaultCommand::Restart(it) => act(url, it.node, NodeAction::Restart)?,
    };
    Ok(if arguments.json { write_json(&response, out) } else { out.write_all(text.as_bytes()) }?)
}

/// A command's result, as JSON and as text.
type Output = (Value, String);

fn list(url: &HttpUrl, nodes: &[DevNode]) -> CliResult<Output> {
    let rules = call(url, Method::GET, "faults", None)?;
    let mut text = Vec::new();
    let mut table = Table::new(&["NODE", "STATE", "ADDRESS"]);
    for node in nodes {
        table.row([node.id.to_string(), node.state.name().to_owned(), node.address.clone()]);
    }
    table.write("", &mut text)?;
    writeln!(text)?;
    let mut table = Table::new(&["RULE", "API", "REQUESTS", "ACTION", ">HITS"]);
    let reports = parse::<Vec<RuleReport>>(&rules)?;
    reports.iter().for_each(|rule| table.row(rule.cells()));
    if reports.is_empty() { writeln!(text, "no rules") } else { table.write("", &mut text) }?;
    Ok((json!({ "nodes": nodes, "rules": rules }), String::from_utf8_lossy(&text).into_owned()))
}

fn act(url: &HttpUrl, node: u16, action: NodeAction) -> CliResult<Output> {
    let response = call(url, Method::POST, &format!("nodes/{node}/{}", action.name()), None)?;
    let state = parse::<DevNode>(&response)?.state.name();
    Ok((response, format!("node {node} is {state}\n")))
}

/// Returns the status and the body of a response.
fn send(url: &HttpUrl, method: Method, path: &str, body: Option<Value>) -> CliResult<(u16, Value)> {
    let mut request = HttpRequest::new(method, url.append_path(path));
    request.body = body.map(|body| body.to_string()).unwrap_or_default().into();
    let response = block_on(async {
        let sent = HttpClient::new(None, TIMEOUT, MAX_RESPONSE_BYTES).send(&request).await;
        sent.map_err(|error| CliError::Cannot(format!("cannot reach {url}: {error}; {URL_ADVICE}")))
    })?;
    let body: Value = serde_json::from_slice(&response.body).unwrap_or_else(|_| json!({}));
    Ok((response.status, body))
}

fn call(url: &HttpUrl, method: Method, path: &str, body: Option<Value>) -> CliResult<Value> {
    let (status, body) = send(url, method, path, body)?;
    if status < 300 {
        return Ok(body);
    }
    let message = printable(parse(&body["message"])?);
    Err(if status == 400 { CliError::Usage(message) } else { CliError::Cannot(message) })
}

fn parse<T: DeserializeOwned>(value: &Value) -> CliResult<T> {
    T::deserialize(value)
        .map_err(|_| CliError::Cannot(format!("the server is not `milena dev`; {URL_ADVICE}")))
}
