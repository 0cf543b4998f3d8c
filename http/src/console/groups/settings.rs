//! A group's settings, each with a dialog to change it.

use maud::{Markup, html};
use milena_admin::format::setting::{missing_unit_warning, remove_unit};
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::{ConfigEntry, ConfigSource};
use milena_cluster::configs::{self, ConfigEffect};
use milena_protocol::api::ApiKey;

use super::header::{GroupTab, group_page, settings_path};
use crate::console::fields::NameInPath;
use crate::console::topics::setting_field::{display_value, editable_value};
use crate::console::ui::command::{self, quoted};
use crate::console::ui::{
    ButtonStyle, Field, Form, FormError, FormInput, PageResult, Table, TableQuery, Tone, badge,
    long_text, redirect,
};
use crate::context::request_context::HttpRequestContext;
use crate::rest::configs::alter::{Alteration, NewValue};
use crate::rest::configs::owner::ConfigTarget;

fn is_override(setting: &ConfigEntry) -> bool {
    setting.source == ConfigSource::GROUP
}

fn description(setting: &str) -> String {
    let Some(declaration) = configs::group(setting) else { return String::new() };
    let doc = declaration.doc.split_whitespace().collect::<Vec<_>>().join(" ");
    match declaration.effect {
        ConfigEffect::None(reason) => format!("{doc} Has no effect: {reason}"),
        _ => doc,
    }
}

/// Shows the settings, overrides first. The group need not exist yet.
pub async fn show(
    context: HttpRequestContext,
    NameInPath(id): NameInPath,
    query: TableQuery,
) -> PageResult {
    let described = context.describe(&ConfigTarget::Group(id.clone()), None).await?;
    let mut settings: Vec<ConfigEntry> = described.into_iter().map(|it| it.entry).collect();
    settings.sort_by(|a, b| (!is_override(a), &a.name).cmp(&(!is_override(b), &b.name)));
    let table = Table::new("Settings", &query, settings)
        .search("Filter settings", |setting| vec![setting.name.as_str()])
        .wide("Setting")
        .text("Value")
        .text("Source")
        .actions()
        .render(|setting| row(&context, &id, setting));
    let page = group_page(&id, GroupTab::Settings);
    Ok(page.command(command::line("milena group config", &id, &[])).render(&context, &table))
}

fn row(context: &HttpRequestContext, id: &str, setting: &ConfigEntry) -> Vec<Markup> {
    let (name, value) = (setting.name.as_str(), setting.value.as_deref().unwrap_or_default());
    let input = FormInput::default();
    let edit = edit_form(context, id, name, value, &input).dialog("Edit", ButtonStyle::Small);
    vec![
        html! { code { (name) } span.sub { (description(name)) } },
        long_text(&display_value(name, value)),
        if is_override(setting) {
            badge(Tone::Info, "Override")
        } else {
            html! { span.quiet { "Default" } }
        },
        html! {
            @if is_override(setting) {
                (reset_form(context, id, name, &input).dialog("Reset", ButtonStyle::Small))
            }
            (edit)
        },
    ]
}

fn edit_form<'a>(
    context: &HttpRequestContext,
    id: &str,
    setting: &str,
    value: &str,
    input: &'a FormInput,
) -> Form<'a> {
    let option = format!("--set={}={{value}}", quoted(setting));
    Form::new(&format!("edit-{setting}"), setting, &settings_path(id), input)
        .text(&description(setting))
        .hidden("name", setting)
        .field(Field::text("value", "Value").value(&editable_value(setting, value)))
        .submit("Save")
        .command(&[&command::line(&format!("milena group config {option}"), id, &[])])
        .done("Setting saved.")
        .requires(context, (AclOperation::AlterConfigs, AclResource::Group(id)))
}

fn reset_form<'a>(
    context: &HttpRequestContext,
    id: &str,
    setting: &str,
    input: &'a FormInput,
) -> Form<'a> {
    Form::new(&format!("reset-{setting}"), setting, &settings_path(id), input)
        .text("The group will use the cluster's default for this setting.")
        .hidden("name", setting)
        .hidden("reset", "yes")
        .submit("Reset to default")
        .command(&[&command::line("milena group config", id, &[("--unset", setting)])])
        .done("Setting reset.")
        .requires(context, (AclOperation::AlterConfigs, AclResource::Group(id)))
}

/// Sets or removes an override.
pub async fn submit(
    context: HttpRequestContext,
    NameInPath(id): NameInPath,
    input: FormInput,
) -> PageResult {
    let Err(error) = change(&context, &id, &input).await else {
        return Ok(redirect(&settings_path(&id)));
    };
    let input = input.rejected(error);
    let form = if input.has("reset") {
        reset_form(&context, &id, input.text("name"), &input)
    } else {
        edit_form(&context, &id, input.text("name"), "", &input)
    };
    Ok(form.respond(&context, group_page(&id, GroupTab::Settings)))
}

async fn change(
    context: &HttpRequestContext,
    id: &str,
    input: &FormInput,
) -> Result<(), FormError> {
    let permission = (AclOperation::AlterConfigs, AclResource::Group(id));
    context.check(ApiKey::IncrementalAlterConfigs, permission)?;
    let (name, typed) = (input.text("name"), input.text("value"));
    let change = if input.has("reset") {
        Alteration::delete(name)
    } else {
        let value = remove_unit(name, typed).map_err(|error| FormError::invalid("value", error))?;
        if let Some(warning) = missing_unit_warning(name, typed) {
            input.warn("value", warning)?;
        }
        Alteration::set(name, NewValue { value: Some(value) })
    };
    let changed = context.alter_one(&ConfigTarget::Group(id.to_owned()), change).await;
    changed.map(drop).map_err(|failure| FormError::at("value", failure))
}
