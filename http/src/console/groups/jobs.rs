//! Retries or skips one job of a share group, or purges all of them.

use milena_admin::queues::JobSelection;
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;
use milena_reports::command::JobAction;

use super::header::{GroupTab, group_page, group_path};
use crate::console::fields::{PathName, read_offset, read_partition};
use crate::console::ui::{Field, Form, FormError, FormInput, PageResult, command, redirect};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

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
             letters. Their records stay in the topic.",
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
    if verb == "retry" { form } else { form.danger() }
}

pub async fn submit(context: HttpRequestContext, id: PathName, input: FormInput) -> PageResult {
    context
        .check(ApiKey::IncrementalAlterConfigs, (AclOperation::Delete, AclResource::Group(&id)))?;
    let Err(error) = alter(&context, &id, &input).await else {
        return Ok(redirect(&group_path(&id)));
    };
    let input = input.rejected(error);
    let form = form(&context, &id, &input, (input.text("verb"), input.text("form")), [""; 3]);
    Ok(form.respond(&context, group_page(&id, GroupTab::Overview)))
}

async fn alter(
    context: &HttpRequestContext,
    group: &str,
    input: &FormInput,
) -> Result<(), FormError> {
    let action = match input.text("verb") {
        "retry" => JobAction::Retry(input.parse("offset", read_offset)?),
        "skip" => JobAction::Skip(input.parse("offset", read_offset)?),
        "purge" => JobAction::Purge,
        _ => return Err(Failure::bad_request("the form is incomplete; reload the page").into()),
    };
    let topic = input.text("topic");
    let found = context.topic(topic).await.map_err(|failure| FormError::at("topic", failure))?;
    let count = found.partitions.len() as i32;
    let partition = input.parse("partition", |text| read_partition(text, count))?.map(|it| it.0);
    context.alter_jobs(JobSelection { group, topic, partition, action }, false).await?;
    Ok(())
}
