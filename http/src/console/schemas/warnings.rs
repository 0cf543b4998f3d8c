//! Warns of the rules of a schema that have no effect.

use maud::{Html, html};
use milena_runtime::system::blocking::run_blocking_in_place;
use milena_schemas::registry::{Deleted, Registry, Version};

use super::header::version_link;
use super::registry;
use super::usage::TopicPart;
use crate::console::ui::{Tone, alert, user_text};
use crate::context::request_context::HttpRequestContext;

/// The most versions that are parsed for one page.
const MAX_VERSIONS: usize = 50;

/// Renders each warning once, with the first of the versions that has it.
pub fn of_versions(registry: &Registry, versions: &[&Version]) -> Html {
    let mut found: Vec<(&Version, String)> = Vec::new();
    for version in versions.iter().take(MAX_VERSIONS) {
        for warning in run_blocking_in_place(|| registry.warnings(version)) {
            if !found.iter().any(|it| it.0.subject == version.subject && it.1 == warning) {
                found.push((version, warning));
            }
        }
    }
    let list = html! {
        @for (version, warning) in &found {
            p { (version_link(&version.subject, version.number)) ": " (user_text(warning)) }
        }
    };
    html! {
        @if !found.is_empty() { (alert(Tone::Warning, "Some schema rules have no effect", &list)) }
        @if versions.len() > MAX_VERSIONS {
            p.quiet { "Only " (MAX_VERSIONS) " schemas were checked for rules without effect." }
        }
    }
}

/// Renders the warnings of the visible schemas against which a topic validates data.
pub async fn of_topic(context: &HttpRequestContext, topic: &str) -> Html {
    let image = context.broker.metadata.image_owned();
    let parts = TopicPart::of(context, &image, topic).map(|part| part.settings);
    if !parts.iter().any(|part| part.is_fully_validated()) {
        return html! {};
    }
    // The settings must stay accessible while the registry is unavailable.
    let mut subjects = registry::subjects(context, Deleted::Included).await.unwrap_or_default();
    subjects.retain(|subject| parts.iter().any(|part| part.validates_data(subject)));
    let Some(snapshot) = context.broker.registry.snapshot() else { return html! {} };
    let versions = subjects.iter().flat_map(|subject| snapshot.registry.versions(subject).rev());
    of_versions(&snapshot.registry, &Vec::from_iter(versions.map(|it| &**it)))
}
