//! Retries or skips one job of a share group, or purges all of them.

use maud::html;
use milena_admin::queues::JobSelection;
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;
use milena_protocol::ids::Uuid;
use milena_reports::command::JobAction;

use super::header::{GroupTab, group_page, group_path};
use crate::console::fields::{PathName, read_offset, read_partition};
use crate::console::ui::format::count;
use crate::console::ui::{
    Field, Form, FormError, FormInput, PageResult, Tone, alert, command, redirect,
};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;
use crate::rest::preview::{Preview, Step};

/// Returns the form of `retry`, `skip` or `purge`, with an initial topic, partition and offset.
/// `key` tells the forms of a page apart.
pub fn form<'a>(
    context: &HttpRequestContext,
    id: &str,
    input: &'a FormInput,
    (verb, key): (&str, &str),
    [topic, partition, offset]: [&str; 3],
) -> Form<'a> {
    let (title, text, done) = match verb {
        "retry" => ("Retry job", "This ends the job's backoff or scheduled wait.", "Job retried."),
        "skip" => ("Skip job", "This drops the job, without a dead letter.", "Job skipped."),
        _ => (
            "Purge queue",
            "This drops all unfinished jobs, also scheduled and running ones, without dead \
             letters. Their records stay in the topic. Jobs in or behind an open transaction are \
             not dropped. You see the number first.",
            "Queue purged.",
        ),
    };
    let line = command::line(&format!("milena queue {verb}"), "", &[("--group", id)]);
    let mut parts = vec![line.as_str(), "--partition={partition}", "{topic}"];
    let mut fields = vec![
        Field::text("topic", "Topic").value(topic).required(),
        Field::text("partition", "Partition").value(partition).placeholder("All"),
    ];
    if verb != "purge" {
        parts.insert(2, "--offset={offset}");
        fields[1] = Field::text("partition", "Partition").value(partition).required();
        fields.push(Field::text("offset", "Offset").value(offset).required());
    }
    let form =
        Form::new(&format!("{verb}{key}"), title, &format!("{}/jobs", group_path(id)), input)
            .hidden("verb", verb)
            .hidden("form", key)
            .text(text)
            .row(&fields)
            .command(&parts)
            .done(done)
            .requires(context, (AclOperation::Delete, AclResource::Group(id)));
    if verb == "purge" {
        return form.submit("Preview");
    }
    let form = form.hidden("shown", topic).previews(topic_id(context, topic));
    if verb == "retry" { form } else { form.danger() }
}

/// An offset names another job in a recreated topic.
fn topic_id(context: &HttpRequestContext, topic: &str) -> Option<Uuid> {
    let id = context.broker.metadata.image().topic(topic).map(|it| it.id());
    id.filter(|_| context.may_see(AclResource::Topic(topic)))
}

pub async fn submit(context: HttpRequestContext, id: PathName, mut input: FormInput) -> PageResult {
    context
        .check(ApiKey::IncrementalAlterConfigs, (AclOperation::Delete, AclResource::Group(&id)))?;
    let is_purge = input.text("verb") == "purge";
    if !is_purge || input.has_preview() {
        let step = if is_purge { input.confirmation()? } else { Step::Apply };
        let Err(error) = alter(&context, &id, &input, step).await else {
            return Ok(redirect(&group_path(&id)));
        };
        input = input.rejected(error);
    }
    let mut previewed = None;
    if is_purge {
        let result = alter(&context, &id, &input, Step::Preview).await;
        previewed = input.keep_preview(result).flatten();
    }
    let (key, job) = ((input.text("verb"), input.text("form")), [input.text("topic"), "", ""]);
    let mut form = form(&context, &id, &input, key, job);
    if let Some((jobs, preview)) = previewed {
        let title = format!("Up to {} will be dropped", count(jobs, "job"));
        let body = html! {
            p { "Jobs that arrive from now on stay in the queue." }
            p { "So do those in or behind an open transaction: purge again once it has ended." }
        };
        form = form.markup(alert(Tone::Warning, &title, &body)).preview(&preview);
        form = form.submit("Purge queue").danger();
    }
    Ok(form.respond(&context, group_page(&id, GroupTab::Overview)))
}

/// Returns the number of jobs and the preview of a purge.
async fn alter(
    context: &HttpRequestContext,
    group: &str,
    input: &FormInput,
    step: Step,
) -> Result<Option<(i64, Preview)>, FormError> {
    let topic = input.text("topic");
    let topic_id = topic_id(context, topic);
    if input.raw("shown") == Some(topic) {
        input.confirm(topic_id)?;
    }
    let action = match input.text("verb") {
        "retry" => JobAction::Retry(input.parse("offset", read_offset)?),
        "skip" => JobAction::Skip(input.parse("offset", read_offset)?),
        "purge" => JobAction::Purge,
        _ => return Err(Failure::bad_request("the form is incomplete; reload the page").into()),
    };
    let found = context.topic(topic).await.map_err(|failure| FormError::at("topic", failure))?;
    let count = found.partitions.len() as i32;
    let partition = input.parse("partition", |text| read_partition(text, count))?.map(|it| it.0);
    let selection = JobSelection { group, topic, topic_id, partition, action };
    if action == JobAction::Purge {
        return Ok(Some(context.purge_jobs(selection, &step).await?));
    }
    let fields = [("partition", "name the job's partition"), ("offset", "no job at offset")];
    let altered = context.alter_jobs(selection, false).await;
    altered.map(|_| None).map_err(|failure| FormError::at_one_of(&fields, failure))
}
