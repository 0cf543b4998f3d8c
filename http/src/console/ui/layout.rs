//! Containers: sections, cards, grids, headline numbers, properties and empty states.

use maud::{Html, html};

use super::status::Tone;
use super::text::{escape, prose};

/// Renders a heading with optional actions on its right, above content that has its own frame, such
/// as a table or a [`grid`].
pub fn section(title: &str, actions: &Html, content: &Html) -> Html {
    html! {
        section.section {
            div.heading { h2 { (escape(title)) } div.actions { (actions) } }
            (content)
        }
    }
}

/// Renders a titled box around text, properties or a form.
pub fn card(title: &str, content: &Html) -> Html {
    html! { section.card { h2 { (escape(title)) } (content) } }
}

/// Lays out charts or cards in two columns, or in one on narrow screens.
pub fn grid(content: &Html) -> Html {
    html! { div.grid { (content) } }
}

/// A headline number.
#[derive(Debug, Default)]
pub struct Stat {
    label: &'static str,
    value: String,
    note: String,
    path: Option<String>,
    tone: Tone,
}

impl Stat {
    pub fn new(label: &'static str, value: impl Into<String>) -> Self {
        Self { label, value: value.into(), ..Self::default() }
    }

    /// Adds a line of small text below the number.
    pub fn note(self, note: impl Into<String>) -> Self {
        Self { note: note.into(), ..self }
    }

    /// Links to the page with the details.
    pub fn link(self, path: impl Into<String>) -> Self {
        Self { path: Some(path.into()), ..self }
    }

    /// Colours the number.
    pub fn tone(self, tone: Tone) -> Self {
        Self { tone, ..self }
    }
}

pub fn stats(stats: &[Stat]) -> Html {
    html! {
        dl.stats {
            @for stat in stats {
                div.(stat.tone.class()) {
                    dt {
                        @if let Some(path) = &stat.path { a href=(path) { (stat.label) } }
                        @else { (stat.label) }
                    }
                    dd.value { (escape(&stat.value)) }
                    @if !stat.note.is_empty() { dd.note { (escape(&stat.note)) } }
                }
            }
        }
    }
}

pub fn properties(properties: &[(&str, Html)]) -> Html {
    html! { dl.properties { @for (name, value) in properties { dt { (name) } dd { (value) } } } }
}

/// Says what is missing from a list, and how it gets there. `hint` may contain code in backticks.
pub fn empty_state(title: &str, hint: &str) -> Html {
    html! {
        div.empty {
            p.title { (escape(title)) }
            @if !hint.is_empty() { p { (prose(hint)) } }
        }
    }
}
