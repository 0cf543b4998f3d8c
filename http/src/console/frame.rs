//! The components of the pages that do not use [`ui`](super::ui) yet.

use std::time::Duration;

use axum::response::Response;
use maud::{Markup, html};

pub use super::ui::format::number;
use super::ui::{Page, Section};
pub use super::ui::{PageResult, long_text as cell, path_of};
use crate::context::response_cache;

/// How long a page waits for other nodes.
pub const TIMEOUT: Duration = response_cache::TIMEOUT;

/// A page without its content.
#[derive(Clone, Debug, Default)]
pub struct PageFrame {
    /// The path of its section.
    pub section: &'static str,
    pub title: String,
    /// The equivalent command line.
    pub command: String,
    /// Whether the browser reloads the page every few seconds.
    pub is_live: bool,
}

impl PageFrame {
    /// Renders the full page around `content`.
    pub fn with(&self, content: &Markup) -> Response {
        let section = Section::ALL.into_iter().find(|section| section.path() == self.section);
        let page = Page::new(section.unwrap_or(Section::Overview), &self.title);
        let page = page.command(&self.command);
        if self.is_live { page.live() } else { page }.respond(None, content)
    }
}

/// Returns the zero-based index of a list's last page.
pub fn last_page(page_size: usize, count: usize) -> usize {
    count.saturating_sub(1) / page_size
}

/// Renders links to the previous and next page, if a list has several pages.
pub fn pages(path: &str, page: usize, page_size: usize, count: usize) -> Markup {
    let last = last_page(page_size, count);
    let link = |to: usize, text: &str| html! { a href={ (path) "page=" (to) } { (text) } };
    html! {
        @if last > 0 {
            nav.pages aria-label="Pages" {
                @if page > 0 { (link(page - 1, "Previous")) }
                span { "Page " (number(page as i64 + 1)) " of " (number(last as i64 + 1)) }
                @if page < last { (link(page + 1, "Next")) }
            }
        }
    }
}

/// Renders a line chart of the samples, scaled from zero to the maximum and labelled `name`.
pub fn chart(name: &str, samples: &[f64]) -> Markup {
    const HEIGHT: f64 = 36.0;
    let largest = samples.iter().copied().fold(0.0, f64::max);
    let scale = if largest > 0.0 { (HEIGHT - 2.0) / largest } else { 0.0 };
    let points = samples
        .iter()
        .enumerate()
        .map(|(at, value)| format!("{at},{:.1}", HEIGHT - 1.0 - value * scale));
    let points = points.collect::<Vec<_>>().join(" ");
    let width = samples.len().saturating_sub(1).max(1);
    let label = format!("{name}, up to {}", number(largest.round() as i64));
    html! {
        svg.chart viewBox={ "0 0 " (width) " " (HEIGHT) } preserveAspectRatio="none" role="img"
            aria-label=(label) { polyline points=(points) {} }
    }
}

/// Renders a form field with its label above it.
fn field(label: &str, input: &Markup) -> Markup {
    html! { label { span { (label) } (input) } }
}

/// Renders a single-line text field.
pub fn text_field(label: &str, name: &str, value: &str, hint: &str) -> Markup {
    let input = html! {
        input type="text" name=(name) value=(value) placeholder=(hint) spellcheck="false";
    };
    field(label, &input)
}

/// Renders a drop-down list with `chosen` selected.
pub fn choice(label: &str, name: &str, chosen: &str, options: &[(&str, &str)]) -> Markup {
    let input = html! {
        select name=(name) {
            @for (value, text) in options {
                option value=(value) selected[*value == chosen] { (text) }
            }
        }
    };
    field(label, &input)
}
