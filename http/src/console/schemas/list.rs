//! The list of subjects.

use maud::{Html, html};
use milena_runtime::system::blocking::run_in_place_if;
use milena_schemas::registry::{Deleted, Registry, Version};

use super::header::{availability_notice, deleted_badge, subject_path};
use super::register;
use super::registry::{self, Availability};
use crate::console::ui::format::number;
use crate::console::ui::{
    ButtonStyle, FormInput, Page, PageResult, Section, Table, TableQuery, link_button, user_link,
};
use crate::context::request_context::HttpRequestContext;

/// More subjects are filtered while other threads take over the connections.
const INLINE_SUBJECTS: usize = 1_000;

/// Shows a page of the subjects that the caller may see.
pub async fn show(context: HttpRequestContext, query: TableQuery) -> PageResult {
    let (mut page, notice) =
        (Page::new(Section::Schemas, "Schemas"), availability_notice(&context));
    let availability = Availability::of(&context);
    if availability == Availability::Off {
        return Ok(page.render(&context, &notice));
    }
    let names = registry::subjects(&context, Deleted::Included).await?;
    let state = &registry::snapshot(&context)?.registry;
    let table = run_in_place_if(names.len() > INLINE_SUBJECTS, || table(&query, state, &names));
    if availability == Availability::On {
        let (defaults, input) = (format!("{}/settings", subject_path("")), FormInput::default());
        let form = register::form(&context, None, &input, None);
        page = page
            .action(link_button("Defaults", &defaults, ButtonStyle::Secondary))
            .action(form.dialog("Register schema", ButtonStyle::Primary))
            .command("milena schema list");
    }
    Ok(page.render(&context, &html! { (notice) (table) }))
}

fn table(query: &TableQuery, state: &Registry, names: &[String]) -> Html {
    let latest = names.iter().filter_map(|name| registry::latest(state, name));
    let rows: Vec<&Version> = latest.map(|version| &**version).collect();
    Table::new("Subjects", query, rows)
        .search("Filter by name", |row| vec![&*row.subject])
        .filter("show", &[("", "Active"), ("deleted", "Deleted")], |row, chosen| {
            row.is_deleted == (chosen == "deleted")
        })
        .wide("Subject")
        .sort("name", |row| (&*row.subject).into())
        .text("Type")
        .sort("type", |row| row.schema.kind.name().into())
        .number("Latest version")
        .sort("version", |row| row.number.into())
        .number("Id")
        .sort("id", |row| i64::from(row.id).into())
        .text("Compatibility")
        .empty("No subjects yet", "Serializers register their schemas here, and so can you.")
        .render(|row| {
            let link = user_link(&subject_path(&row.subject), &row.subject);
            vec![
                html! { (link) (deleted_badge(row.is_deleted)) },
                html! { (row.schema.kind.name()) },
                html! { (number(row.number)) },
                html! { (row.id) },
                html! { (state.config(&row.subject).level().name()) },
            ]
        })
}
