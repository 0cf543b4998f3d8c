//! Resets a group's offsets in a topic or partition, after a preview of what will be reprocessed or
//! skipped.

use maud::{Html, html};
use milena_admin::groups::reset::PartitionReset;
use milena_broker::access::{AclOperation, AclResource};
use milena_protocol::api::ApiKey;
use milena_reports::format::timestamp;
use serde_json::{Value, json};

use super::header::{GroupTab, group_page, group_path};
use super::progress::format_offset;
use crate::console::fields::{PathName, read_offset, read_time};
use crate::console::ui::format::{count, number};
use crate::console::ui::{Field, Form, FormError, FormInput, PageResult, command, redirect};
use crate::context::body;
use crate::context::request_context::HttpRequestContext;
use crate::rest::groups::alter::{NewGroup, OffsetAlteration};

/// The maximum number of partitions that a preview lists. Its totals cover all of them.
const PREVIEW_ROWS: usize = 200;

/// Returns the form with an initial topic and partition. `key` tells the forms of a page apart.
pub fn form<'a>(
    context: &HttpRequestContext,
    id: &str,
    input: &'a FormInput,
    key: &str,
    (topic, partition): (&str, &str),
) -> Form<'a> {
    let targets = [
        ("", "An offset or time"),
        ("EARLIEST", "The earliest offset"),
        ("LATEST", "The latest offset"),
    ];
    let action = format!("{}/offsets", group_path(id));
    Form::new(&format!("reset{key}"), "Reset offsets", &action, input)
        .hidden("form", key)
        .row(&[
            Field::text("topic", "Topic").value(topic).required(),
            Field::text("partition", "Partition").value(partition).placeholder("All"),
        ])
        .row(&[
            Field::select("to", "Reset to", &targets),
            Field::text("at", "Offset or time").help("Such as `1200` or `2026-05-04T13:30` (UTC)."),
        ])
        .submit("Preview")
        .done("Offsets reset.")
        .requires(context, (AclOperation::Read, AclResource::Group(id)))
}

/// Previews a reset, or applies it once the user has confirmed.
pub async fn submit(context: HttpRequestContext, id: PathName, input: FormInput) -> PageResult {
    context.check(ApiKey::OffsetCommit, (AclOperation::Read, AclResource::Group(&id)))?;
    let values = ["topic", "partition", "to", "at"].map(|field| input.text(field)).join("|");
    // Values that were edited after the preview get a preview of their own.
    let is_edited = input.raw("previewed").is_some_and(|previewed| previewed != values);
    let is_confirmed = input.has("confirmed") && !is_edited;
    let page = group_page(&id, GroupTab::Overview);
    let result = reset(&context, &id, &input, is_confirmed).await;
    match result {
        Ok(_) if is_confirmed => Ok(redirect(&group_path(&id))),
        Ok(preview) => {
            let form = form(&context, &id, &input, input.text("form"), ("", ""))
                .hidden("previewed", &values)
                .markup(preview)
                .button("confirmed", "Reset offsets");
            Ok(form.respond(&context, page))
        }
        Err(error) => {
            let input = input.rejected(error);
            Ok(form(&context, &id, &input, input.text("form"), ("", "")).respond(&context, page))
        }
    }
}

/// Returns the position as the REST API takes it, and as `milena group seek --to` does.
fn read_target(input: &FormInput) -> Result<(Value, String), FormError> {
    let typed = input.text("at");
    let is_number = typed.bytes().all(|byte| byte.is_ascii_digit() || byte == b',');
    match input.text("to") {
        "EARLIEST" | "LATEST" if !typed.is_empty() => Err(FormError::invalid(
            "at",
            "clear this field, or choose \"An offset or time\" to use it",
        )),
        "EARLIEST" => Ok((json!({"type": "EARLIEST"}), "beginning".to_owned())),
        "LATEST" => Ok((json!({"type": "LATEST"}), "end".to_owned())),
        "" if typed.is_empty() => Err(FormError::invalid("at", "enter an offset or a time")),
        to if to == "OFFSET" || (to.is_empty() && is_number) => {
            let offset = input.parse("at", read_offset)?;
            Ok((json!({"type": "OFFSET", "offset": offset}), offset.to_string()))
        }
        "" | "TIMESTAMP" => {
            let time = input.parse("at", read_time)?;
            let target = json!({"type": "TIMESTAMP", "timestamp": timestamp::write(time)});
            Ok((target, format!("@{}", time.0)))
        }
        _ => Err(FormError::invalid("to", "choose a position from the list")),
    }
}

/// Computes the new offsets, commits them if confirmed, and returns the preview.
async fn reset(
    context: &HttpRequestContext,
    id: &str,
    input: &FormInput,
    is_confirmed: bool,
) -> Result<Html, FormError> {
    let (topic, partition) = (input.text("topic"), input.text("partition"));
    if topic.is_empty() {
        return Err(FormError::invalid("topic", "enter a topic"));
    }
    let index = partition.parse::<i32>().ok().filter(|index| *index >= 0);
    if index.is_none() && !partition.is_empty() {
        return Err(FormError::invalid(
            "partition",
            "enter a partition number, or nothing for all",
        ));
    }
    let (to, argument) = read_target(input)?;
    let request = json!({
        "topic_name": topic, "partition_id": index, "to": to, "validate_only": !is_confirmed,
    });
    let request: OffsetAlteration = body::parse(request.to_string().as_bytes())?;
    let resets = context.reset_offsets(id, &request, NewGroup::Consumer).await?;
    let options = [("--topic", topic), ("--partition", partition), ("--to", argument.as_str())];
    Ok(preview(&resets, &command::line("milena group seek", id, &options)))
}

fn preview(resets: &[PartitionReset], command_line: &str) -> Html {
    let change =
        |reset: &PartitionReset| reset.previous.map_or(0, |previous| reset.next.0 - previous.0);
    let again: i64 = resets.iter().map(|reset| (-change(reset)).max(0)).sum();
    let skipped: i64 = resets.iter().map(|reset| change(reset).max(0)).sum();
    html! {
        p role="status" {
            "The group will reprocess " strong { (count(again, "record")) } " and skip "
            strong { (count(skipped, "record")) } ". Nothing has changed yet."
        }
        table {
            thead { tr {
                th.number { "Partition" } th.number { "Current offset" } th.number { "New offset" }
                th { "Effect" }
            } }
            tbody {
                @for reset in resets.iter().take(PREVIEW_ROWS) {
                    @let current = format_offset(reset.previous.map(|offset| offset.0));
                    tr {
                        td.number data-label="Partition" { (reset.partition) }
                        td.number data-label="Current offset" { (current) }
                        td.number data-label="New offset" { (number(reset.next.0)) }
                        td data-label="Effect" { (effect(reset)) }
                    }
                }
            }
        }
        @if resets.len() > PREVIEW_ROWS {
            p.quiet { "And " (count(resets.len() - PREVIEW_ROWS, "more partition")) "." }
        }
        p { "Command line: " (command::shown(command_line)) }
    }
}

fn effect(reset: &PartitionReset) -> String {
    match reset.previous.map(|previous| reset.next.0 - previous.0) {
        None => "First commit".to_owned(),
        Some(0) => "No change".to_owned(),
        Some(forward @ 1..) => format!("Skips {}", number(forward)),
        Some(back) => format!("Reprocesses {}", number(-back)),
    }
}
