//! A group's settings, each with a dialog to change it.

use maud::{Html, html};
use milena_broker::access::{AclOperation, AclResource};
use milena_client::admin::{ConfigEntry, ConfigSource};
use milena_cluster::configs;
use milena_protocol::api::ApiKey;
use milena_reports::format::setting::{missing_unit_warning, remove_unit};

use super::header::{GroupTab, group_page, settings_path};
use crate::console::fields::PathName;
use crate::console::setting_field::{display_value, editable_value};
use crate::console::setting_forms::SettingForms;
use crate::console::ui::command;
use crate::console::ui::{
    ButtonStyle, Field, FormError, FormInput, PageResult, Table, TableQuery, Tone, badge,
    long_text, redirect,
};
use crate::context::request_context::HttpRequestContext;
use crate::rest::configs::alter::{Alteration, NewValue};
use crate::rest::configs::owner::ConfigTarget;

fn is_override(setting: &ConfigEntry) -> bool {
    setting.source == ConfigSource::GROUP
}

/// Shows the settings, overrides first. The group need not exist yet.
pub async fn show(context: HttpRequestContext, id: PathName, query: TableQuery) -> PageResult {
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

fn row(context: &HttpRequestContext, id: &str, setting: &ConfigEntry) -> Vec<Html> {
    let (name, value) = (setting.name.as_str(), setting.value.as_deref().unwrap_or_default());
    let (forms, input) = (forms(context, id, name), FormInput::default());
    let edit = forms.edit(value_field(name, value), &input).dialog("Edit", ButtonStyle::Small);
    vec![
        html! { code { (name) } span.sub { (forms.description()) } },
        long_text(&display_value(name, value)),
        if is_override(setting) {
            badge(Tone::Info, "Override")
        } else {
            html! { span.quiet { "Default" } }
        },
        html! {
            @if is_override(setting) {
                (forms.reset(false, &input).dialog("Reset", ButtonStyle::Small))
            }
            (edit)
        },
    ]
}

fn forms<'a>(context: &'a HttpRequestContext, id: &'a str, setting: &'a str) -> SettingForms<'a> {
    let (resource, declaration) = (AclResource::Group(id), configs::group(setting));
    let (path, command) = (settings_path(id), "milena group config");
    SettingForms { context, resource, setting, declaration, path, command }
}

fn value_field(setting: &str, value: &str) -> Field {
    Field::text("value", "Value").value(&editable_value(setting, value))
}

pub async fn submit(context: HttpRequestContext, id: PathName, input: FormInput) -> PageResult {
    let Err(error) = change(&context, &id, &input).await else {
        return Ok(redirect(&settings_path(&id)));
    };
    let input = input.rejected(error);
    let name = input.text("name");
    let forms = forms(&context, &id, name);
    let form = if input.has("reset") {
        forms.reset(false, &input)
    } else {
        forms.edit(value_field(name, ""), &input)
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
