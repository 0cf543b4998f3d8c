//! The paths of subjects, and the header and tabs that all pages of a subject share.

use maud::{Html, html};
use milena_schemas::registry::topic_of;

use super::registry::{Availability, HOW_TO_ENABLE};
use crate::console::ui::{
    Page, Section, Tone, alert, badge, empty_state, path_of, prose, user_link,
};
use crate::context::request_context::HttpRequestContext;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectTab {
    Schema,
    Difference,
    Topics,
    Settings,
}

const TABS: [(SubjectTab, &str, &str); 4] = [
    (SubjectTab::Schema, "Schema", ""),
    (SubjectTab::Difference, "Difference", "/difference"),
    (SubjectTab::Topics, "Used by", "/topics"),
    (SubjectTab::Settings, "Settings", "/settings"),
];

/// Returns the path of a subject's latest version. The paths of its other pages start with it.
pub fn subject_path(subject: &str) -> String {
    path_of(Section::Schemas.path(), subject)
}

pub fn version_path(subject: &str, number: i32) -> String {
    format!("{}?version={number}", subject_path(subject))
}

pub fn version_link(subject: &str, number: i32) -> Html {
    user_link(&version_path(subject, number), &format!("{subject}, version {number}"))
}

/// Returns a page of a subject with its tabs, or one for the defaults of a context or the registry.
pub fn subject_page(scope: &str, current: SubjectTab) -> Page {
    let title = if scope.is_empty() { "Defaults" } else { scope };
    let page = Page::new(Section::Schemas, title).parent("Schemas", Section::Schemas.path());
    let (path, tabs) = (subject_path(scope), TABS.iter().filter(|_| topic_of(scope).is_some()));
    tabs.fold(page, |page, (tab, name, suffix)| {
        page.tab(name, &format!("{path}{suffix}"), *tab == current)
    })
}

pub fn deleted_badge(is_deleted: bool) -> Html {
    html! { @if is_deleted { " " (badge(Tone::Warning, "Deleted")) } }
}

/// Says how to enable the registry, unless it is on.
pub fn availability_notice(context: &HttpRequestContext) -> Html {
    match Availability::of(context) {
        Availability::On => html! {},
        Availability::Off => html! {
            div.table { (empty_state("The schema registry is off", HOW_TO_ENABLE)) }
        },
        Availability::ReadOnly => {
            let body = html! {
                p { (prose("These schemas are read from `_schemas`, and cannot be changed here.")) }
                p { (prose(HOW_TO_ENABLE)) }
            };
            alert(Tone::Info, "The schema registry is off on this node", &body)
        }
    }
}
