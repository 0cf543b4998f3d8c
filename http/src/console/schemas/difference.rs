//! The difference between two versions of a subject.

use maud::html;

use super::header::{SubjectTab, subject_page};
use super::registry::{Availability, Subject};
use super::text::{comparable_with_details, difference};
use crate::console::fields::PathName;
use crate::console::ui::{Field, FormInput, PageResult, card, command};
use crate::context::request_context::HttpRequestContext;

/// Compares the versions `from` and `to`. They default to the latest one and its predecessor.
pub async fn show(context: HttpRequestContext, name: PathName, query: FormInput) -> PageResult {
    let subject = Subject::open(&context, &name).await?;
    let (versions, new) = (subject.versions(), subject.version(query.text("to"))?);
    let old = match query.text("from") {
        "" => versions.iter().copied().find(|it| it.number < new.number).unwrap_or(new),
        number => subject.version(number)?,
    };
    let labels = versions.iter().map(|it| {
        let state = if it.is_deleted { " (deleted)" } else { "" };
        (it.number.to_string(), format!("Version {}{state}", it.number))
    });
    let labels: Vec<(String, String)> = labels.collect();
    let options: Vec<_> = labels.iter().map(|it| (it.0.as_str(), it.1.as_str())).collect();
    let (from, to) = (old.number.to_string(), new.number.to_string());
    let choice = |field, label, number: &str| {
        Field::select(field, label, &options).value(number).render("compare", &FormInput::default())
    };
    let [before, after] = [old, new].map(|version| comparable_with_details(&version.schema));
    let content = html! {
        form.filters method="get" aria-label="Versions to compare" {
            (choice("from", "From", &from))
            (choice("to", "To", &to))
            button.button { "Compare" }
        }
        (card(&format!("From version {from} to version {to}"), &difference(&before, &after)))
    };
    let mut page = subject_page(&name, SubjectTab::Difference);
    if Availability::of(&context) == Availability::On && !old.is_deleted && !new.is_deleted {
        let options = [("--from", from.as_str()), ("--to", to.as_str())];
        page = page.command(command::line("milena schema diff", &name, &options));
    }
    Ok(page.render(&context, &content))
}
