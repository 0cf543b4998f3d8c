//! Copies the records that match the search form to another topic, after a preview.
//!
//! The preview carries the offsets at which it ended, and a fingerprint of its records. The
//! confirmation searches up to these offsets again, and writes only if it finds the same. It
//! writes in one transaction, so a failure leaves no part of the copy committed.

use std::collections::VecDeque;
use std::hash::Hash;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use maud::{Html, html};
use milena_broker::access::{AclOperation, AclResource};
use milena_broker::api::PeerPurpose;
use milena_broker::api::produce::dry_run::ProduceDryRun;
use milena_client::admin::Admin;
use milena_client::producer::{Producer, ProducerOptions};
use milena_cluster::metadata::image::TopicImage;
use milena_protocol::api::ApiKey;
use milena_protocol::api::produce::ProduceRequest;
use milena_runtime::system::entropy::random_u64;
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;

use super::cursor::{self, Cursor};
use super::draft::Draft;
use super::selection::{Selection, readable_topic, records_path};
use super::{list, search_form};
use crate::console::fields::PathName;
use crate::console::topic_header::{TopicTab, topic_page};
use crate::console::topic_lookup::find_topic;
use crate::console::ui::format::{count, number, size};
use crate::console::ui::{Field, Form, FormError, FormInput, PageResult, Tone, alert, redirect};
use crate::context::error::Failure;
use crate::context::request_context::{HttpRequestContext, run_to_completion};
use crate::context::request_limits;
use crate::records::filter::UndecodedRecord;
use crate::records::matches::read_matches;
use crate::records::produce::{RecordContent, TopicProducer, batch_of};
use crate::records::record_view::ShownRecord;
use crate::records::search::SearchRange;

/// A copy is in memory as a whole, so that no record is written unless all are as previewed.
const MAX_RECORDS: usize = 50_000;
const MAX_BYTES: usize = 16 << 20;
/// How long a preview searches.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// Requests that may hold the records of a copy at the same time.
static COPIERS: Semaphore = Semaphore::const_new(2);

/// The committed records that match a search.
#[derive(Default)]
struct Matches {
    /// By partition and offset, in that order.
    records: Vec<((i32, i64), Draft)>,
    /// The number of offsets that were left when the time was up.
    unread: i64,
    undecoded: Option<UndecodedRecord>,
}

impl Matches {
    fn ends(&self) -> Cursor {
        self.records.iter().map(|((partition, offset), _)| (*partition, offset + 1)).collect()
    }
}

/// Returns the form without a preview. `input` has the parameters of the search.
pub fn form<'a>(topic: &str, input: &'a FormInput) -> Form<'a> {
    Form::new("copy", "Copy to topic", &format!("{}/copy", records_path(topic)), input)
        .text(
            "Produces the committed records that match this search to another topic, with their \
             keys, values and headers, and new timestamps.",
        )
        .markup(search_form::hidden_fields(input))
        .field(Field::text("target", "Target topic").required())
        .submit("Preview")
}

/// Previews a copy, or makes the previewed one.
pub async fn submit(context: HttpRequestContext, topic: PathName, input: FormInput) -> PageResult {
    let source = readable_topic(&context, &topic, &input)?;
    let _permit = request_limits::acquire(&COPIERS, "copies of records").await?;
    let respond = |form: Form<'_>| form.respond(&context, topic_page(&topic, TopicTab::Records));
    let target = input.text("target").to_owned();
    let (matches, keeps_partitions, state) = match search(&context, &source, &input).await {
        Ok(found) => found,
        Err(error) => return Ok(respond(form(&topic, &input.rejected(error)))),
    };
    if !input.has_preview() {
        return Ok(respond(preview(&topic, &input, &matches, keeps_partitions).previews(&state)));
    }
    if let Err(failure) = input.confirm(&state) {
        let input = input.rejected(failure.into());
        return Ok(respond(preview(&topic, &input, &matches, keeps_partitions).previews(&state)));
    }
    let (caller, name, ticket) = (context.clone(), target.clone(), input.text("ticket").to_owned());
    let copied = run_to_completion(async move {
        let id = claim(&caller, &ticket).await?;
        write(&caller, (&name, id), matches, keeps_partitions).await
    });
    Ok(match copied.await {
        Ok(()) => redirect(&records_path(&target)),
        Err(failure) => respond(form(&topic, &input.rejected(failure.into()))),
    })
}

/// Returns the matches, whether they keep their partitions, and what a confirmation relies on.
async fn search(
    context: &HttpRequestContext,
    source: &TopicImage,
    input: &FormInput,
) -> Result<(Matches, bool, impl Hash + use<>), FormError> {
    let (topic, name) = (source.name().as_str(), input.text("target"));
    context.check(ApiKey::Produce, (AclOperation::Write, AclResource::Topic(name)))?;
    let target = find_topic(context, name).map_err(|failure| FormError::at("target", failure))?;
    if target.id() == source.id() || target.is_listed_as_internal() {
        return Err(FormError::invalid("target", "enter another topic that is not internal"));
    }
    let mut selection = Selection::read(input, source.partition_count())?;
    let mut ranges = selection.whole_ranges(context, topic).await?;
    let mut deadline = Some(Instant::now() + SEARCH_TIME);
    if input.has_preview() {
        let ends = cursor::parse(input.text("until"))?;
        for range in &mut ranges {
            range.until = range.until.min(ends.get(&range.partition).copied().unwrap_or(0));
        }
        deadline = None;
    }
    let request = context.read_request(topic, 0).await?;
    let (mut ranges, mut matches, mut bytes) = (VecDeque::from(ranges), Matches::default(), 0);
    // The partitions take turns, so that a search that runs out of time has covered each.
    while deadline.is_none_or(|deadline| Instant::now() < deadline)
        && let Some(mut range) = ranges.pop_front()
    {
        if range.size() == 0 {
            continue;
        }
        let take = |record: ShownRecord| {
            if record.transaction.is_none() {
                bytes += record.bytes();
                matches.records.push(((record.partition_id, record.offset), Draft::of(&record)));
            }
            true
        };
        let page = read_matches(context, &request, &mut range, &selection.filter, take).await?;
        matches.undecoded = matches.undecoded.take().or(page.undecoded);
        if matches.records.len() > MAX_RECORDS || bytes > MAX_BYTES {
            return Err(Failure::bad_request(format!(
                "a copy holds at most {} or {}; narrow the search, or export the records and \
                 import them with `milena topic produce`",
                count(MAX_RECORDS, "record"),
                size(MAX_BYTES as u64)
            ))
            .into());
        }
        ranges.push_back(range);
    }
    matches.unread = ranges.into_iter().map(SearchRange::size).sum();
    if matches.records.is_empty() {
        let scope = if matches.unread > 0 { " in the time limit; choose a start" } else { "" };
        return Err(Failure::bad_request(format!("the search found no record{scope}")).into());
    }
    matches.records.sort_by_key(|(position, _)| *position);
    check_accepted(context, &target, &matches).await.map_err(|it| FormError::at("target", it))?;
    let positions = Vec::from_iter(matches.records.iter().map(|(position, _)| *position));
    let keeps_partitions = source.partition_count() == target.partition_count();
    Ok((matches, keeps_partitions, (source.id(), target.id(), keeps_partitions, positions)))
}

fn content_of(context: &HttpRequestContext, draft: &Draft) -> RecordContent {
    let (key, value, headers) = (draft.key.clone(), draft.value.clone(), draft.headers.clone());
    RecordContent { timestamp: context.broker.clock.now(), key, value, headers }
}

/// Fails if the target would reject a record. Consumers of uncommitted records would otherwise get
/// those before it.
async fn check_accepted(
    context: &HttpRequestContext,
    target: &TopicImage,
    matches: &Matches,
) -> Result<(), Failure> {
    let request = context.context::<ProduceRequest>();
    let dry_run = ProduceDryRun::new(&context.broker, &request, target).await;
    let dry_run = dry_run.map_err(Failure::bad_request)?;
    for ((partition, offset), draft) in &matches.records {
        let content = content_of(context, draft);
        let (now, bytes) = (content.timestamp, batch_of(&[content])?);
        dry_run.check(&bytes, now).map_err(|reason| {
            Failure::bad_request(format!(
                "this topic would reject offset {offset} of partition {partition}: {}. Narrow the \
                 search, or choose another topic",
                reason.trim_end_matches('.')
            ))
        })?;
        // Decoding all records against their schemas can take long.
        consume_budget().await;
    }
    Ok(())
}

fn preview<'a>(
    topic: &str,
    input: &'a FormInput,
    matches: &Matches,
    keeps_partitions: bool,
) -> Form<'a> {
    let records = count(matches.records.len(), "record");
    let placement = match keeps_partitions {
        true => "Each keeps its partition number.",
        false => "The topics' partition counts differ, so the keys choose the partitions.",
    };
    let title = format!("This copies {records} to `{}`", input.text("target"));
    form(topic, input)
        .markup(alert(Tone::Info, &title, &html! { p { (placement) } }))
        .markup(omissions(topic, matches))
        .hidden("until", &cursor::format(&matches.ends()))
        .hidden("ticket", &random_u64().to_string())
        .submit(&format!("Copy {records}"))
        .done(&format!("{records} copied."))
}

fn omissions(topic: &str, matches: &Matches) -> Html {
    html! {
        (list::undecoded(topic, matches.undecoded.as_ref()))
        @if matches.unread > 0 {
            (alert(Tone::Warning, "The search did not reach the end of the topic", &html! {
                p { "Matches among the last " (number(matches.unread)) " offsets are not copied." }
            }))
        }
    }
}

/// Succeeds once for each preview, whichever nodes receive its confirmations: only the first
/// producer of a transactional id gets epoch 0. That id writes nothing, and expires. Returns
/// another id for the records, because a second claim would abort a transaction of this one.
async fn claim(context: &HttpRequestContext, ticket: &str) -> Result<String, Failure> {
    let incomplete = |_| Failure::bad_request("the form is incomplete; reload the page");
    let id = format!("milena-copy-{:016x}", ticket.parse::<u64>().map_err(incomplete)?);
    let fenced = async {
        Admin::new(context.client(PeerPurpose::HttpProduce).await?).fence_producer(&id).await
    };
    let (_, epoch) = fenced.await.map_err(|error| context.redacted_failure(&error))?;
    let message = "this copy was already submitted; check the target topic before you copy again";
    if epoch.0 != 0 {
        return Err(Failure::plain(StatusCode::CONFLICT, message));
    }
    Ok(format!("{id}-records"))
}

/// Commits all records or none.
async fn write(
    context: &HttpRequestContext,
    (target, transactional_id): (&str, String),
    matches: Matches,
    keeps_partitions: bool,
) -> Result<(), Failure> {
    // An open transaction holds up the target's consumers, so the wait for the quota comes first.
    let (mut topic, mut records) = (TopicProducer::new(context, target).await?, Vec::new());
    for (_, draft) in matches.records {
        let partition = draft.partition.filter(|_| keeps_partitions);
        records.push(topic.prepare(partition, content_of(context, &draft)).await?);
    }
    let failed = |outcome: &str, error| {
        let failure = context.redacted_failure(&error);
        Failure::plain(failure.status(), format!("{outcome}: {}", failure.into_body().message))
    };
    let options = ProducerOptions {
        transactional_id: Some(transactional_id),
        create_topics: false,
        ..ProducerOptions::default()
    };
    let begun = async {
        let client = context.client(PeerPurpose::HttpProduce).await?;
        let producer = Producer::new(client, options).without_size_limit();
        producer.init_transactions().await?;
        producer.begin_transaction().map(|()| producer)
    };
    let producer = begun.await.map_err(|error| failed("nothing was copied", error))?;
    let written = async {
        for record in records {
            producer.send(record).await?;
        }
        producer.flush().await
    };
    if let Err(error) = written.await {
        // If this fails too, the transaction is aborted when it times out.
        let _ = producer.abort_transaction().await;
        let outcome = "nothing was copied, although consumers that read uncommitted records may \
                       get some aborted ones";
        return Err(failed(outcome, error));
    }
    let outcome = "either all records were copied or none; check the target topic before you copy \
                   again";
    producer.commit_transaction().await.map_err(|error| failed(outcome, error))
}
