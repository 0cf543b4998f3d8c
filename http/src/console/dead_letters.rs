//! The dead-letter page: lists records that applications could not process, with a button to send
//! them back.

use std::collections::BTreeSet;
use std::time::Duration;

use maud::{Markup, html};
use milena_admin::format::counts::counted;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_broker::api::PeerPurpose;
use milena_client::dead_letters::{
    DeadLetter, DeadLetterLimits, DeadLetterTopic, NOTES_TOPIC, SentBack,
};
use milena_cluster::quota::QuotaKind;
use milena_protocol::api::ApiKey;
use serde::Deserialize;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::fields::{ConsoleQuery, NameInPath};
use super::form::ConsoleForm;
use super::frame::{PageFrame, PageResult, cell, number, path_of, text_field};
use super::ui::command;
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::context::request_limits;

/// The maximum number of records on the page.
const ROWS: usize = 100;
/// The time limit for reading the records.
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// What one request may hold and send back.
const LIMITS: DeadLetterLimits = DeadLetterLimits {
    records: 10_000,
    bytes: 16 << 20,
    batch_bytes: 4 << 20,
    search_time: Duration::from_secs(10),
};
/// How long sending back may take in all.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The most denied topics that the result names.
const MAX_DENIED_TOPICS: usize = 20;
/// The longest name of a topic.
const MAX_TOPIC_BYTES: usize = 249;
/// Requests that may read dead letters at the same time.
static READERS: Semaphore = Semaphore::const_new(2);

/// Which records to show or to send back.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct DeadLetterQuery {
    /// The original topic; empty for all.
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

/// Checks the permissions that `milena topic dead-letters` needs to read a topic.
fn check_read(at: &HttpRequestContext, topic: &str) -> Result<(), Failure> {
    at.check(ApiKey::Fetch, (AclOperation::Read, AclResource::Topic(topic)))?;
    at.check(ApiKey::Fetch, (AclOperation::Read, AclResource::Topic(NOTES_TOPIC)))
}

/// Opens the topic for a caller whose permissions are checked. Records are read and written as this
/// node; the topic of the notes is created as the caller.
async fn open(at: &HttpRequestContext, topic: &str) -> Result<DeadLetterTopic, Failure> {
    let client =
        at.client(PeerPurpose::HttpProduce).await.map_err(|error| at.redacted_failure(&error))?;
    Ok(DeadLetterTopic::new(&client, topic).with_limits(LIMITS))
}

/// Returns the command that shows the same records, or sends them back.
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

/// Shows the pending dead-letter records.
pub async fn show(
    at: HttpRequestContext,
    NameInPath(name): NameInPath,
    ConsoleQuery(query): ConsoleQuery<DeadLetterQuery>,
) -> PageResult {
    check_read(&at, &name)?;
    let quota = at.within_quota(QuotaKind::Fetch).await;
    let _permit = request_limits::acquire(&READERS, "requests for dead letters").await?;
    let is_chosen = |letter: &DeadLetter| {
        quota.iter().for_each(|quota| quota.charge_ahead(letter.size_bytes() as f64));
        query.chooses(letter)
    };
    let read = async {
        let topic = open(&at, &name).await?;
        topic.waiting(ROWS, is_chosen).await.map_err(|error| at.redacted_failure(&error))
    };
    let letters = timeout(TIME_LIMIT, read).await.map_err(|_| {
        Failure::not_ready(format!(
            "The letters were not read within {} s: a node does not answer, or there are very \
             many. This command waits longer: {}",
            TIME_LIMIT.as_secs(),
            command(&name, &query, "")
        ))
    })??;
    let bytes: usize = letters.iter().map(DeadLetter::size_bytes).sum();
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
                    @if letters.len() < ROWS && bytes < LIMITS.bytes {
                        button { "Send back these " (letters.len()) " records" }
                    } @else {
                        button { "Send back all that match" }
                        p.quiet { "The page shows the first " (letters.len()) "." }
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

/// Sends records back and audits it. Also returns the topics that the caller may not write to.
async fn send(
    at: HttpRequestContext,
    name: String,
    query: DeadLetterQuery,
) -> Result<(SentBack, Vec<String>), Failure> {
    let read_quota = at.within_quota(QuotaKind::Fetch).await;
    let write_quota = at.within_quota(QuotaKind::Produce).await;
    let _permit = request_limits::acquire(&READERS, "requests for dead letters").await?;
    let (mut chosen_topics, mut denied) = (BTreeSet::new(), BTreeSet::new());
    let is_chosen = |letter: &DeadLetter| {
        let (origin, bytes) = (&letter.origin.topic, letter.size_bytes() as f64);
        read_quota.iter().for_each(|quota| quota.charge_ahead(bytes));
        if !query.chooses(letter) || origin.len() > MAX_TOPIC_BYTES || denied.contains(origin) {
            return false;
        }
        if at.check(ApiKey::Produce, (AclOperation::Write, AclResource::Topic(origin))).is_err() {
            if denied.len() < MAX_DENIED_TOPICS {
                denied.insert(origin.clone());
            }
            return false;
        }
        if letter.has_copy() {
            write_quota.iter().for_each(|quota| quota.charge_ahead(bytes));
            chosen_topics.insert(origin.clone());
        }
        true
    };
    let topic = open(&at, &name).await?;
    let sent = match timeout(SEND_TIMEOUT, topic.send_back(is_chosen)).await {
        Ok(sent) => sent.map_err(|error| at.redacted_failure(&error)),
        Err(_) => Err(Failure::not_ready("sending back took too long; retry to send the rest")),
    };
    if !chosen_topics.is_empty() {
        let what = match &sent {
            Ok(sent) => format!("{} sent back", counted(sent.sent, "record")),
            Err(_) => "records may have been sent back before an error".to_owned(),
        };
        let change = format!("{what}, to {}", Vec::from_iter(chosen_topics).join(", "));
        let api = RequestedApi::Http("/console/topics/{topic}/dead-letters");
        at.audit(api, AclResource::Topic(&name), change);
    }
    Ok((sent?, Vec::from_iter(denied)))
}

/// Sends the chosen records back to the topics that the caller may write to.
pub async fn send_back(
    at: HttpRequestContext,
    NameInPath(name): NameInPath,
    ConsoleForm(query): ConsoleForm<DeadLetterQuery>,
) -> PageResult {
    check_read(&at, &name)?;
    at.check(ApiKey::Produce, (AclOperation::Write, AclResource::Topic(NOTES_TOPIC)))?;
    let id = DeadLetterTopic::transactional_id(&name);
    at.check(ApiKey::InitProducerId, (AclOperation::Write, AclResource::TransactionalId(&id)))?;
    // In its own task, so that the audit log has it even if the client disconnects.
    let sent = tokio::spawn(send(at, name.clone(), query.clone())).await;
    let (sent, refused) = sent.map_err(|_| Failure::not_ready("the node is stopping"))??;
    Ok(page(
        &name,
        &query,
        &html! {
            p.good role="status" { (number(sent.sent)) " records were sent back." }
            @if sent.is_incomplete {
                p.problem role="alert" { "This reached the limit of one request. Send back again "
                    "for the rest, or run "
                    (command::shown(&command(&name, &query, " --send-back"))) }
            }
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
