//! Checks whether a schema could be registered, and says why not.

use maud::{Html, html};
use milena_schemas::registry::{Deleted, Query, Response, SchemaBody, TextForm};

use super::header::version_link;
use super::registry::{self, Subject};
use super::text::{comparable, difference};
use crate::console::ui::{Tone, alert, user_text};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// The result of a check.
pub struct Verdict {
    /// Whether the schema is new, valid and compatible.
    pub is_accepted: bool,
    pub markup: Html,
}

/// # Errors
/// If the schema is not valid, or the caller may not read the subject or a reference.
pub async fn check(
    context: &HttpRequestContext,
    name: &str,
    schema: &SchemaBody,
) -> Result<Verdict, Failure> {
    let (subject, body) = (name.to_owned(), schema.clone());
    let query = Query::Compatibility { subject, version: None, schema: body, is_verbose: false };
    let Response::Compatibility { messages, .. } = registry::read(context, query).await? else {
        return Err(Failure::not_ready("the registry has not checked the schema"));
    };
    let (subject, body, form) = (name.to_owned(), schema.clone(), TextForm::default());
    let lookup = Query::Lookup { subject, schema: body, deleted: Deleted::Excluded, form };
    if let Ok(Response::Schema(found)) = registry::read(context, lookup).await {
        let link = html! { p { (version_link(name, found.version.unwrap_or_default())) } };
        let markup = alert(Tone::Info, "This schema is already registered", &link);
        return Ok(Verdict { is_accepted: false, markup });
    }
    let subject = Subject::open(context, name).await.ok().filter(|it| !it.latest.is_deleted);
    let summary = match &subject {
        _ if !messages.is_empty() => {
            let problems = html! { @for message in &messages { p { (problem(message)) } } };
            alert(Tone::Danger, "The schema is not compatible", &problems)
        }
        Some(subject) => {
            let level = subject.registry().config(&subject.name).level().name();
            alert(
                Tone::Good,
                &format!("The schema is valid, and meets the level `{level}`"),
                &html! {},
            )
        }
        None => alert(Tone::Good, "The schema is valid, and is the subject's first", &html! {}),
    };
    let markup = html! {
        (summary)
        @if let Some(subject) = &subject {
            @let old = &subject.latest.schema;
            strong { "Changes since version " (subject.latest.number) }
            (difference(
                &comparable(old.kind, &old.text, old.references()),
                &comparable(schema.kind, &schema.text, &schema.references),
            ))
        }
    };
    Ok(Verdict { is_accepted: messages.is_empty(), markup })
}

/// Renders `RULE at FIELD: Problem. Remedy.` with the field first, and other messages as they are.
fn problem(message: &str) -> Html {
    let is_rule = |name: &str| name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    let located = message.split_once(" at ").filter(|(rule, _)| is_rule(rule));
    match located.and_then(|(rule, rest)| Some((rule, rest.split_once(": ")?))) {
        Some((rule, (field, text))) => html! {
            code { (user_text(field)) } " " (user_text(text)) span.sub { (rule) }
        },
        None => user_text(message),
    }
}
