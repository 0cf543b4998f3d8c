//! Records that programs could not process: which ones wait, and a button that sends them back.

use std::collections::BTreeMap;
use std::time::Duration;

use maud::{Markup, html};
use milena_broker::peers::{BrokerConnector, PeerPurpose};
use milena_broker::security::{AclOperation, AclResource};
use milena_client::ClientError;
use milena_client::dead_letters::{DeadLetter, DeadLetterTopic};
use milena_protocol::api::ApiKey;
use serde::Deserialize;
use tokio::time::timeout;

use super::command;
use super::fields::{ConsoleQuery, NameInPath};
use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, cell, number, path_of, text_field};
use crate::error::Failure;
use crate::request_context::HttpRequestContext;

/// The most records on the page.
const ROWS: usize = 100;
/// How long the page reads.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// Which records to show or to send back.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct DeadLetterQuery {
    /// The topic that they came from; empty for all.
    #[serde(default)]
    origin: String,
    /// Text in the key, the value or the reason.
    #[serde(default)]
    search: String,
}

impl DeadLetterQuery {
    fn chooses(&self, letter: &DeadLetter) -> bool {
        let origin = self.origin.trim();
        (origin.is_empty() || letter.origin.topic == origin) && letter.contains(&self.search)
    }
}

fn failed(error: &ClientError) -> Failure {
    let message = error.to_string().as_str().into();
    let code = error.code().unwrap_or(milena_protocol::error_code::ErrorCode::BROKER_NOT_AVAILABLE);
    Failure::from_error_code(code, Some(&message))
}

/// The topic, read and written with the rights of this node. The user's are checked here.
async fn open(at: &HttpRequestContext, topic: &str) -> Result<DeadLetterTopic, Failure> {
    at.check(ApiKey::Fetch, (AclOperation::Read, AclResource::Topic(topic)))?;
    let (config, metadata) = (&at.broker.config, at.broker.metadata.clone());
    let network = BrokerConnector::new(PeerPurpose::HttpProduce, config, metadata);
    let client = network.client().await.map_err(|error| failed(&error))?;
    Ok(DeadLetterTopic::new(&client, topic))
}

/// The command that shows the same records, or sends them back.
fn command(name: &str, query: &DeadLetterQuery, options: &str) -> String {
    let chosen = [("--origin", query.origin.trim()), ("--search", query.search.as_str())];
    command::line(&format!("milena topic dead-letters{options}"), name, &chosen)
}

fn page(name: &str, query: &DeadLetterQuery, content: &Markup) -> axum::response::Response {
    let frame = PageFrame {
        section: "/console/topics",
        title: format!("Dead letters in {name}"),
        command: command(name, query, ""),
        is_live: false,
    };
    frame.with(&html! {
        p { a href=(path_of("/console/topics", name)) { "← " (name) } }
        (content)
    })
}

/// Shows the records that wait.
pub async fn show(
    at: HttpRequestContext,
    NameInPath(name): NameInPath,
    ConsoleQuery(query): ConsoleQuery<DeadLetterQuery>,
) -> PageResult {
    let read = async {
        let topic = open(&at, &name).await?;
        topic.waiting(ROWS, |letter| query.chooses(letter)).await.map_err(|error| failed(&error))
    };
    let letters = timeout(TIME_LIMIT, read).await.map_err(|_| {
        Failure::not_ready(format!(
            "The letters were not read within {} s: a node does not answer, or there are very \
             many. This command waits longer: {}",
            TIME_LIMIT.as_secs(),
            command(&name, &query, "")
        ))
    })??;
    Ok(page(
        &name,
        &query,
        &html! {
            form.bar method="get" role="search" {
                (text_field("Came from the topic", "origin", &query.origin, "all"))
                (text_field("Key, value or reason contains", "search", &query.search, ""))
                button { "Show" }
            }
            @if letters.is_empty() {
                p { "No record waits here that names its origin in its headers." }
            } @else {
                (table(&letters))
                form method="post" {
                    input type="hidden" name="origin" value=(query.origin);
                    input type="hidden" name="search" value=(query.search);
                    @if letters.len() < ROWS {
                        button { "Send back these " (letters.len()) " records" }
                    } @else {
                        button { "Send back all that match" }
                        p.quiet { "The page shows the first " (ROWS) "." }
                    }
                    p { "The same on the command line: "
                        (command::shown(&command(&name, &query, " --send-back"))) }
                }
                p.quiet { "Each record is sent back once, also if several people do this." }
            }
        },
    ))
}

fn table(letters: &[DeadLetter]) -> Markup {
    let text = |bytes: Option<&bytes::Bytes>| match bytes {
        Some(bytes) => cell(&String::from_utf8_lossy(bytes)),
        None => html! { span.quiet { "none" } },
    };
    html! {
        table.records {
            thead { tr {
                th.number { "Partition" } th.number { "Offset" } th { "Came from" } th { "Key" }
                th { "Value" } th { "Reason" }
            } }
            tbody {
                @for DeadLetter { record, origin } in letters {
                    tr {
                        td.number { (record.partition) }
                        td.number { (number(record.offset.0)) }
                        td { a href=(path_of("/console/topics", &origin.topic)) { (origin.topic) }
                            @if let (Some(partition), Some(offset)) =
                                (origin.partition, origin.offset)
                            { "-" (partition) " at " (offset) }
                        }
                        td { (text(record.key.as_ref())) }
                        td { (text(record.value.as_ref())) }
                        td { (cell(&origin.reason)) }
                    }
                }
            }
        }
    }
}

/// Sends the chosen records back to the topics that the user may write to.
pub async fn send_back(
    at: HttpRequestContext,
    NameInPath(name): NameInPath,
    ConsoleForm(query): ConsoleForm<DeadLetterQuery>,
) -> PageResult {
    let topic = open(&at, &name).await?;
    let mut refused: BTreeMap<String, Option<Failure>> = BTreeMap::new();
    let sent = topic.send_back(|letter| {
        let origin = &letter.origin.topic;
        let is_allowed = |refused: &mut BTreeMap<_, Option<Failure>>| {
            let checked = refused.entry(origin.clone()).or_insert_with(|| {
                at.check(ApiKey::Produce, (AclOperation::Write, AclResource::Topic(origin))).err()
            });
            checked.is_none()
        };
        query.chooses(letter) && is_allowed(&mut refused)
    });
    let sent = sent.await.map_err(|error| failed(&error))?;
    let refused: Vec<String> =
        refused.into_iter().filter_map(|(topic, failure)| failure.map(|_| topic)).collect();
    Ok(page(
        &name,
        &query,
        &html! {
            p.good role="status" { (number(sent.sent)) " records were sent back." }
            @if sent.without_copy > 0 {
                p.problem role="alert" { (number(sent.without_copy)) " were not: their share group "
                    "did not copy key and value. It does with its setting "
                    code { "errors.deadletterqueue.copy.record.enable=true" } "." }
            }
            @if !refused.is_empty() {
                p.problem role="alert" { "You may not write to " (refused.join(", "))
                    ", so its records still wait." }
            }
            p { a href={ (path_of("/console/topics", &name)) "/dead-letters" } {
                "What still waits"
            } }
        },
    ))
}
