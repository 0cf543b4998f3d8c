//! A topic's settings, each with a dialog to change it.

use maud::{Markup, html};
use milena_admin::record_loss::can_delete_records;
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::{ConfigEntry, ConfigSource};
use milena_cluster::configs::{self, ConfigEffect};
use milena_protocol::api::ApiKey;

use super::actions::page_with_actions;
use super::header::{TopicTab, topic_page, topic_path};
use super::lookup::find_topic;
use super::setting_field::{display_value, editable_value, read_setting, setting_field};
use crate::console::fields::NameInPath;
use crate::console::ui::command::{self, quoted};
use crate::console::ui::{
    ButtonStyle, Form, FormError, FormInput, PageResult, Table, TableQuery, Tone, badge, long_text,
    redirect,
};
use crate::context::request_context::HttpRequestContext;
use crate::rest::configs::alter::{Alteration, NewValue};
use crate::rest::configs::owner::ConfigTarget;

fn is_override(setting: &ConfigEntry) -> bool {
    setting.source == ConfigSource::Topic
}

fn description(setting: &str) -> String {
    let Some(declaration) = configs::topic(setting) else { return String::new() };
    let doc = declaration.doc.split_whitespace().collect::<Vec<_>>().join(" ");
    match declaration.effect {
        ConfigEffect::None(reason) => format!("{doc} Has no effect: {reason}"),
        _ => doc,
    }
}

/// Shows the settings, overrides first.
pub async fn show(
    context: HttpRequestContext,
    NameInPath(name): NameInPath,
    query: TableQuery,
) -> PageResult {
    let topic = find_topic(&context, &name)?;
    let mut settings = context.settings(&ConfigTarget::Topic(name.clone())).await?;
    settings.sort_by(|a, b| (!is_override(a), &a.name).cmp(&(!is_override(b), &b.name)));
    let table = Table::new("Settings", &query, settings)
        .search("Filter settings", |setting| vec![&setting.name])
        .filter("show", &[("", "All"), ("overrides", "Overrides")], |setting, chosen| {
            chosen.is_empty() || is_override(setting)
        })
        .wide("Setting")
        .sort("name", |setting| setting.name.as_str().into())
        .text("Value")
        .text("Source")
        .actions()
        .render(|setting| row(&context, &name, setting));
    let page = page_with_actions(&context, &topic, TopicTab::Settings);
    Ok(page.command(command::line("milena topic describe", &name, &[])).render(&context, &table))
}

fn row(context: &HttpRequestContext, topic: &str, setting: &ConfigEntry) -> Vec<Markup> {
    let (name, value) = (setting.name.as_str(), setting.value.as_deref().unwrap_or_default());
    let displayed = display_value(name, value);
    let input = FormInput::default();
    let can_delete = can_delete_records(std::slice::from_ref(setting), name, None);
    vec![
        html! { code { (name) } span.sub { (description(name)) } },
        html! {
            (long_text(&displayed))
            @if displayed != value && value != i64::MAX.to_string() { span.sub.nowrap { (value) } }
        },
        if is_override(setting) {
            badge(Tone::Info, "Override")
        } else if setting.source == ConfigSource::Default {
            html! { span.quiet { "Default" } }
        } else {
            html! { span.quiet.nowrap { "Broker setting" } }
        },
        html! {
            @if is_override(setting) {
                (reset_form(context, topic, name, can_delete, &input)
                    .dialog("Reset", ButtonStyle::Small))
            }
            (edit_form(context, topic, name, value, &input).dialog("Edit", ButtonStyle::Small))
        },
    ]
}

fn settings_path(topic: &str) -> String {
    format!("{}/settings", topic_path(topic))
}

fn edit_form<'a>(
    context: &HttpRequestContext,
    topic: &str,
    setting: &str,
    value: &str,
    input: &'a FormInput,
) -> Form<'a> {
    let help = match setting.rsplit('.').next() {
        Some("ms") => "A duration such as `30s`, `12h` or `7d`, or a number of milliseconds.",
        Some("bytes") => "A size such as `500MB` or `1GiB`, or a number of bytes.",
        _ => "",
    };
    let field = setting_field("value", "Value", setting).value(&editable_value(setting, value));
    let option = format!("--set={}={{value}}", quoted(setting));
    Form::new(&format!("edit-{setting}"), setting, &settings_path(topic), input)
        .text(&description(setting))
        .hidden("name", setting)
        .field(field.help(help))
        .submit("Save")
        .command(&[&command::line(&format!("milena topic alter {option}"), topic, &[])])
        .done("Setting saved.")
        .requires(context, (AclOperation::AlterConfigs, AclResource::Topic(topic)))
}

fn reset_form<'a>(
    context: &HttpRequestContext,
    topic: &str,
    setting: &str,
    can_delete: bool,
    input: &'a FormInput,
) -> Form<'a> {
    let mut form = Form::new(&format!("reset-{setting}"), setting, &settings_path(topic), input)
        .text("The topic will use the cluster's default for this setting.");
    if can_delete {
        form = form.text("That can delete records, which cannot be undone.").danger();
    }
    form.hidden("name", setting)
        .hidden("reset", "yes")
        .submit("Reset to default")
        .command(&[&command::line("milena topic alter", topic, &[("--unset", setting)])])
        .done("Setting reset.")
        .requires(context, (AclOperation::AlterConfigs, AclResource::Topic(topic)))
}

/// Sets or removes an override.
pub async fn submit(
    context: HttpRequestContext,
    NameInPath(topic): NameInPath,
    input: FormInput,
) -> PageResult {
    let Err(error) = change(&context, &topic, &input).await else {
        return Ok(redirect(&settings_path(&topic)));
    };
    let input = input.rejected(error);
    let form = if input.has("reset") {
        let name = input.text("name");
        reset_form(&context, &topic, name, can_delete_records(&[], name, None), &input)
    } else {
        edit_form(&context, &topic, input.text("name"), "", &input)
    };
    Ok(form.respond(&context, topic_page(&topic, TopicTab::Settings)))
}

async fn change(
    context: &HttpRequestContext,
    topic: &str,
    input: &FormInput,
) -> Result<(), FormError> {
    let permission = (AclOperation::AlterConfigs, AclResource::Topic(topic));
    context.check(ApiKey::IncrementalAlterConfigs, permission)?;
    let (name, target) = (input.text("name"), ConfigTarget::Topic(topic.to_owned()));
    let change = if input.has("reset") {
        Alteration::delete(name)
    } else {
        let value = read_setting(input, "value", name, input.text("value"))?;
        if can_delete_records(&context.settings(&target).await?, name, Some(&value)) {
            let warning = "this value can delete records of the topic, which cannot be undone";
            input.warn("value", warning)?;
        }
        Alteration::set(name, NewValue { value: Some(value) })
    };
    let changed = context.alter_one(&target, change).await;
    changed.map(drop).map_err(|failure| FormError::at("value", failure))
}
