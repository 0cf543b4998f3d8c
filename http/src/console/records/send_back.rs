//! Reads dead letters and sends them back for a caller, unchanged or edited in the produce form.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::StatusCode;
use maud::html;
use milena_broker::access::{AclOperation, AclResource, RequestedApi};
use milena_broker::api::PeerPurpose;
use milena_client::dead_letters::{
    DeadLetter, DeadLetterLimits, DeadLetterTopic, NOTES_TOPIC, SENT_BACK, SentBack,
    kept_header_name,
};
use milena_cluster::quota::QuotaKind;
use milena_protocol::api::ApiKey;
use milena_protocol::ids::{Offset, PartitionIndex};
use milena_protocol::record::record::is_instruction;
use milena_reports::format::counts::counted;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cursor;
use super::draft::{self, Draft};
use super::selection::readable_topic;
use crate::console::ui::{Form, FormError, FormInput, Tone, alert, command};
use crate::context::error::Failure;
use crate::context::request_context::{HttpRequestContext, run_to_completion};
use crate::context::request_limits;

/// The time limit for reading the records.
const TIME_LIMIT: Duration = Duration::from_secs(2);
/// What one request may hold and send back.
pub const LIMITS: DeadLetterLimits = DeadLetterLimits {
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

/// The field of the produce form that names the topic of the dead letter that it edits.
pub const SOURCE_FIELD: &str = "dead_letter_topic";

/// The dead letters of a topic that the caller may read, or only one of them.
pub struct DeadLetters {
    at: HttpRequestContext,
    name: String,
    /// The partition and the offset of that one.
    only: Option<(i32, i64)>,
}

impl DeadLetters {
    /// Checks the permissions that `milena topic dead-letters` needs to read a topic. The fields
    /// `topic_id` and `only` tie a request to one topic of that name, and to one of its records.
    pub fn of(at: &HttpRequestContext, name: &str, input: &FormInput) -> Result<Self, Failure> {
        readable_topic(at, name, input)?;
        // As in Fetch, which serves an owner the notes about the topics that it may read.
        let operation = if at.is_owner() { AclOperation::Describe } else { AclOperation::Read };
        at.check(ApiKey::Fetch, (operation, AclResource::Topic(NOTES_TOPIC)))?;
        let only = cursor::parse(input.text("only"))?.pop_first();
        Ok(Self { at: at.clone(), name: name.to_owned(), only })
    }

    /// Returns whether the request names one dead letter.
    pub fn is_single(&self) -> bool {
        self.only.is_some()
    }

    /// Records are read and written as this node; the topic of the notes is created as the caller.
    async fn open(&self) -> Result<DeadLetterTopic, Failure> {
        let client = self.at.client(PeerPurpose::HttpProduce).await;
        let client = client.map_err(|error| self.at.redacted_failure(&error))?;
        let topic = DeadLetterTopic::new(&client, &self.name).with_limits(LIMITS);
        Ok(match self.only {
            Some((partition, offset)) => topic.only(PartitionIndex(partition), Offset(offset)),
            None => topic,
        })
    }

    /// Returns up to `limit` chosen dead letters that have not been sent back.
    pub async fn pending(
        &self,
        limit: usize,
        mut is_chosen: impl FnMut(&DeadLetter) -> bool + Send,
    ) -> Result<Vec<DeadLetter>, Failure> {
        let quota = self.at.within_quota(QuotaKind::Fetch).await;
        let _permit = request_limits::acquire(&READERS, "requests for dead letters").await?;
        let is_chosen = |letter: &DeadLetter| {
            quota.iter().for_each(|quota| quota.charge_ahead(letter.size_bytes() as f64));
            is_chosen(letter)
        };
        let read = async {
            let letters = self.open().await?.waiting(limit, is_chosen).await;
            letters.map_err(|error| self.at.redacted_failure(&error))
        };
        timeout(TIME_LIMIT, read).await.map_err(|_| {
            Failure::not_ready(format!(
                "the records were not read within {} s: a node does not respond, a send-back is \
                 unfinished, or there are very many. This command waits longer: `{}`",
                TIME_LIMIT.as_secs(),
                command::line("milena topic dead-letters", &self.name, &[])
            ))
        })?
    }

    /// Sends the chosen records back and audits it; `choose` may edit them. Also returns the
    /// topics that the caller may not write to.
    pub async fn send(
        self,
        choose: impl FnMut(&mut DeadLetter) -> bool + Send + 'static,
    ) -> Result<(SentBack, Vec<String>), Failure> {
        let id = DeadLetterTopic::transactional_id(&self.name);
        let write = |api, resource| self.at.check(api, (AclOperation::Write, resource));
        write(ApiKey::Produce, AclResource::Topic(NOTES_TOPIC))?;
        write(ApiKey::InitProducerId, AclResource::TransactionalId(&id))?;
        run_to_completion(self.send_and_audit(choose)).await
    }

    async fn send_and_audit(
        self,
        mut choose: impl FnMut(&mut DeadLetter) -> bool + Send,
    ) -> Result<(SentBack, Vec<String>), Failure> {
        let at = &self.at;
        let read_quota = at.within_quota(QuotaKind::Fetch).await;
        let write_quota = at.within_quota(QuotaKind::Produce).await;
        let _permit = request_limits::acquire(&READERS, "requests for dead letters").await?;
        let (mut chosen_topics, mut denied) = (BTreeSet::new(), BTreeSet::new());
        let is_chosen = |letter: &mut DeadLetter| {
            read_quota.iter().for_each(|quota| quota.charge_ahead(letter.size_bytes() as f64));
            let is_chosen = choose(letter);
            let (origin, bytes) = (&letter.origin.topic, letter.size_bytes() as f64);
            if !is_chosen || origin.len() > MAX_TOPIC_BYTES || denied.contains(origin) {
                return false;
            }
            if at.check(ApiKey::Produce, (AclOperation::Write, AclResource::Topic(origin))).is_err()
            {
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
        let topic = self.open().await?;
        let sent = match timeout(SEND_TIMEOUT, topic.edit_and_send_back(is_chosen)).await {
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
            at.audit(api, AclResource::Topic(&self.name), change);
        }
        Ok((sent?, Vec::from_iter(denied)))
    }
}

fn not_pending() -> Failure {
    let message = "this dead letter was already sent back, or is gone; to repeat the record, edit \
                   and resend it in its original topic";
    Failure::plain(StatusCode::CONFLICT, message)
}

/// Returns the original topic of a dead letter, and the produce form's input for the record that
/// it was.
pub async fn input_of(
    context: &HttpRequestContext,
    topic: &str,
    (partition, offset): (i32, i64),
    query: &FormInput,
) -> Result<(String, FormInput), Failure> {
    let id = readable_topic(context, topic, query)?.id().to_string();
    let letters = DeadLetters::of(context, topic, query)?;
    let letters = DeadLetters { only: Some((partition, offset)), ..letters };
    let letter = letters.pending(1, |_| true).await?.pop().ok_or_else(not_pending)?;
    if !letter.has_copy() {
        return Err(Failure::bad_request(
            "this dead letter lacks its key and value; edit and resend the original record instead",
        ));
    }
    let mut record = letter.resent();
    record.headers.retain(|(name, _)| name != SENT_BACK);
    let (key, value, headers) = (record.key, record.value, record.headers);
    let draft = Draft { partition: letter.origin.partition.map(|it| it.0), key, value, headers };
    let only = cursor::format(&[(partition, offset)].into());
    let source = vec![(SOURCE_FIELD, topic.to_owned()), ("topic_id", id), ("only", only)];
    Ok((letter.origin.topic, draft::input_of(&draft, source)))
}

/// Makes the produce form of `topic` say where a dead letter goes, if it edits one.
pub fn explain<'a>(form: Form<'a>, topic: &str, input: &FormInput) -> Form<'a> {
    let Some(source) = input.raw(SOURCE_FIELD) else { return form };
    let title = format!("This sends a dead letter of `{source}` back to `{topic}`");
    let body = html! { p { "The dead letter is then no longer pending." } };
    let fields = [SOURCE_FIELD, "topic_id", "only"].into_iter();
    let form = form.markup(alert(Tone::Info, &title, &body));
    fields.fold(form, |form, name| form.hidden(name, input.text(name)))
}

/// Sends `draft` to `topic` in place of the dead letter that the produce form names.
pub async fn send_edited(
    context: &HttpRequestContext,
    topic: &str,
    input: &FormInput,
    mut draft: Draft,
) -> Result<(), FormError> {
    for (name, _) in &mut draft.headers {
        if name == SENT_BACK || is_instruction(name.as_bytes()) {
            let message = format!(
                "a dead letter cannot be sent back with the header `{name}`; remove it, or produce \
                 a new record"
            );
            return Err(FormError::invalid("headers", message));
        }
        // Otherwise a name like that of a failure header would be dropped as one.
        *name = kept_header_name(name);
    }
    let letters = DeadLetters::of(context, input.text(SOURCE_FIELD), input)?;
    let (topic, mut draft) = (topic.to_owned(), letters.only.map(|_| draft));
    let replace = move |letter: &mut DeadLetter| {
        let Some(draft) = draft.take_if(|_| letter.origin.topic == topic) else { return false };
        letter.origin.partition = draft.partition.map(PartitionIndex);
        let record = &mut letter.record;
        (record.key, record.value, record.headers) = (draft.key, draft.value, draft.headers);
        true
    };
    let (sent, _) = letters.send(replace).await?;
    if sent.sent == 0 { Err(not_pending().into()) } else { Ok(()) }
}
