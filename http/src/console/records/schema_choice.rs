//! The schemas with which the produce form encodes a new key and value.
//!
//! | Field | Holds |
//! | --- | --- |
//! | `value_subject` | The subject; empty if the value has no schema |
//! | `value_version` | The version; empty for the latest |
//! | `value_message` | The Protobuf message; empty for the first |
//! | `value_entry` | `json` for one text area in place of the generated fields |
//! | `value_id` | The id of the schema from which the fields were generated |

use maud::{Html, html};
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_schemas::codec::{RecordCodec, RecordForm};
use milena_schemas::json_tokens::{compact, indent};
use milena_schemas::registry::Deleted;

use super::draft::Draft;
use super::generated_fields;
use crate::console::schemas::header::version_link;
use crate::console::schemas::registry::{self, Subject};
use crate::console::ui::{Field, Form, FormError, FormInput, card, user_text};
use crate::context::error::Failure;
use crate::context::request_context::HttpRequestContext;

/// The schema of a key or a value.
pub struct ChosenSchema {
    /// `key` or `value`.
    part: &'static str,
    subject: String,
    version: i32,
    id: u32,
    codec: RecordCodec,
    message: Option<String>,
    form: RecordForm,
    is_json: bool,
}

#[derive(Default)]
pub struct SchemaChoice {
    pub key: Option<ChosenSchema>,
    pub value: Option<ChosenSchema>,
}

impl SchemaChoice {
    /// Loads the schemas that a form or a query string names. An error comes with its field.
    pub async fn read(
        context: &HttpRequestContext,
        input: &FormInput,
    ) -> Result<Self, (&'static str, Failure)> {
        let at = |field: &'static str| move |failure: Failure| (field, failure);
        Ok(Self {
            key: ChosenSchema::read(context, input, "key").await.map_err(at("key_subject"))?,
            value: ChosenSchema::read(context, input, "value")
                .await
                .map_err(at("value_subject"))?,
        })
    }

    /// Returns the query that chooses the subjects named after a topic, where they exist.
    pub async fn suggest(context: &HttpRequestContext, topic: &str) -> FormInput {
        // One request, because each waits for the replicas of the registry's topic.
        let listed = registry::subjects(context, Deleted::Excluded).await;
        let Ok((names, snapshot)) = listed.and_then(|it| Ok((it, registry::snapshot(context)?)))
        else {
            return FormInput::default();
        };
        let mut fields = Vec::new();
        for part in ["key", "value"] {
            let name = format!("{topic}-{part}");
            if names.contains(&snapshot.registry.resolve_subject(&name)) {
                fields.push((format!("{part}_subject"), name));
            }
        }
        fields.into()
    }

    /// Renders the form that reloads the page with other schemas.
    pub fn chooser(&self, query: &FormInput) -> Html {
        let entries = [("form", "Form"), ("json", "JSON")];
        let row = |part: &str, label: &str, chosen: Option<&ChosenSchema>| {
            let names = chosen.map(|it| it.codec.message_names()).unwrap_or_default();
            let messages: Vec<_> = names.into_iter().map(|name| (name, name)).collect();
            let [subject, version, message, entry] = ["subject", "version", "message", "entry"]
                .map(|name| (format!("{part}_{name}"), format!("{label} {name}")));
            let fields = [
                Some(Field::text(&subject.0, &subject.1).placeholder("No schema")),
                Some(Field::text(&version.0, &version.1).placeholder("Latest")),
                (messages.len() > 1).then(|| Field::select(&message.0, &message.1, &messages)),
                Some(Field::select(&entry.0, &entry.1, &entries)),
            ];
            html! {
                div.fields {
                    @for field in fields.iter().flatten() { (field.render("schemas", query)) }
                }
            }
        };
        let form = html! {
            form.stack method="get" aria-label="Schemas" {
                (row("key", "Key", self.key.as_ref()))
                (row("value", "Value", self.value.as_ref()))
                div.actions { button.button { "Use these schemas" } }
            }
        };
        card("Schemas", &form)
    }

    /// Replaces the parts of a draft that have a schema. A tombstone stays one.
    pub fn encode(&self, input: &FormInput, draft: &mut Draft) -> Result<(), FormError> {
        if let Some(schema) = &self.key {
            draft.key = Some(schema.encode(input)?.into());
        }
        if let (Some(schema), Some(value)) = (&self.value, &mut draft.value) {
            *value = schema.encode(input)?.into();
        }
        Ok(())
    }
}

impl ChosenSchema {
    async fn read(
        context: &HttpRequestContext,
        input: &FormInput,
        part: &'static str,
    ) -> Result<Option<Self>, Failure> {
        let field = |name: &str| input.raw(&format!("{part}_{name}")).unwrap_or_default();
        if field("subject").trim().is_empty() {
            return Ok(None);
        }
        let subject = Subject::open(context, field("subject")).await?;
        let version = subject.version(field("version").trim())?;
        let is_submitted = !field("id").is_empty();
        if version.is_deleted || is_submitted && field("id") != version.id.to_string() {
            let message = format!("version {} of the {part}'s subject is deleted", version.number);
            return Err(Failure::bad_request(message));
        }
        let unusable = |why: String| Failure::bad_request(format!("the schema is unusable: {why}"));
        run_blocking_in_place(|| {
            let sources = subject.registry().sources(version).map_err(|it| unusable(it.0))?;
            let codec = RecordCodec::new(version.schema.kind, &sources.sources);
            let codec = codec.map_err(|error| unusable(error.to_string()))?;
            let (names, wanted) = (codec.message_names(), field("message"));
            // The chooser still names the message of the previous subject.
            let is_kept = !wanted.is_empty() && (is_submitted || names.contains(&wanted));
            let message = if is_kept { Some(wanted) } else { names.first().copied() };
            let form = codec.fields(message).map_err(|error| unusable(error.to_string()))?;
            let message = message.map(str::to_owned);
            let is_json = field("entry") == "json" || form.fields.is_empty();
            let (subject, id, version) = (subject.name.clone(), version.id, version.number);
            Ok(Some(Self { part, subject, version, id, codec, message, form, is_json }))
        })
    }

    /// Adds the fields for this part to the produce form.
    pub fn add_fields<'a>(&self, form: Form<'a>) -> Form<'a> {
        let (part, label) = (self.part, if self.part == "key" { "Key" } else { "Value" });
        let message = self.message.as_deref().unwrap_or_default();
        let form = form
            .markup(html! {
                p {
                    strong { (label) } ": " (version_link(&self.subject, self.version))
                    @if !message.is_empty() { ", " (user_text(message)) }
                }
            })
            .hidden(&format!("{part}_subject"), &self.subject)
            .hidden(&format!("{part}_version"), &self.version.to_string())
            .hidden(&format!("{part}_id"), &self.id.to_string())
            .hidden(&format!("{part}_message"), message)
            .hidden(&format!("{part}_entry"), if self.is_json { "json" } else { "form" });
        if !self.is_json {
            return generated_fields::add(form, part, &self.form.fields);
        }
        let field = Field::text_area(part, &format!("{label} as JSON"));
        form.field(field.value(&indent(&self.form.example)))
    }

    fn encode(&self, input: &FormInput) -> Result<Vec<u8>, FormError> {
        let part = self.part;
        let json = match self.is_json {
            true => generated_fields::read_json(input, part)?.to_owned(),
            false => generated_fields::read(input, part, &self.form.fields)?,
        };
        let encoded = run_blocking_in_place(|| {
            self.codec.encode(self.id, self.message.as_deref(), &compact(&json))
        });
        encoded.map_err(|error| {
            FormError::invalid(part, format!("the {part} does not match its schema: {error}"))
        })
    }
}
