//! The layout shared by all pages: head, navigation, equivalent command and errors.

use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Markup, html};
use milena_broker::text::controls::escape_controls;
use milena_broker::text::counts::format_count;

use super::command;
use crate::context::error::Failure;
use crate::context::resource::encode_path_segment;
use crate::context::response_cache;

/// The Content Security Policy: what a page may load, and where its forms may be submitted.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
                      img-src data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
/// Makes the browser load the files of a new release.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long a page waits for other nodes.
pub const PATIENCE: Duration = response_cache::PATIENCE;
/// The maximum number of characters of user text in a table cell.
const CELL_CHARACTERS: usize = 300;

/// The sections of the console, in navigation order.
const SECTIONS: [(&str, &str); 7] = [
    ("/console", "Overview"),
    ("/console/topics", "Topics"),
    ("/console/groups", "Groups"),
    ("/console/transactions", "Transactions"),
    ("/console/nodes", "Nodes"),
    ("/console/clients", "Clients"),
    ("/console/access", "Access"),
];

/// The result of a request for a page.
pub type PageResult = Result<Response, PageFailure>;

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
        respond(StatusCode::OK, self, content)
    }
}

/// A failed request, rendered as an error page.
#[derive(Debug)]
pub struct PageFailure(Failure);

impl From<Failure> for PageFailure {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl IntoResponse for PageFailure {
    fn into_response(self) -> Response {
        let status = self.0.status();
        let title = status.canonical_reason().unwrap_or("Error").to_owned();
        let message = self.0.into_body().message;
        let frame = PageFrame { title, ..PageFrame::default() };
        respond(status, &frame, &html! { p.problem role="alert" { (message) } })
    }
}

fn respond(status: StatusCode, frame: &PageFrame, content: &Markup) -> Response {
    let PageFrame { section, title, command, is_live } = frame;
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " – Milena" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href={ "/console/assets/console.css?" (VERSION) };
                script src={ "/console/assets/console.js?" (VERSION) } defer {}
            }
            body {
                a.skip href="#content" { "Skip to the content" }
                header {
                    strong { "Milena" }
                    nav aria-label="Sections" {
                        @for (path, name) in SECTIONS {
                            a href=(path) aria-current=[(path == *section).then_some("page")] {
                                (name)
                            }
                        }
                    }
                }
                main #content data-live[*is_live] {
                    h1 { (title) }
                    (content)
                }
                @if !command.is_empty() {
                    footer { "The same on the command line: " (command::shown(command)) }
                }
            }
        }
    };
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
    ];
    (status, headers, page.into_string()).into_response()
}

/// Returns the path of a topic's or group's page, which [`NameInPath`](super::fields::NameInPath)
/// parses.
///
/// Browsers treat `.` and `..` in a path as directories even when they are encoded, and an empty
/// name is not a path segment. Such names are prefixed with a tilde, as are names that already look
/// prefixed that way.
pub fn path_of(section: &str, name: &str) -> String {
    let tilde = if is_folder(name.trim_start_matches('~')) { "~" } else { "" };
    format!("{section}/{tilde}{}", encode_path_segment(name))
}

/// Returns whether a browser would drop this segment from a path.
pub fn is_folder(segment: &str) -> bool {
    matches!(segment, "" | "." | "..")
}

/// Formats a count.
pub fn number(count: impl TryInto<i64>) -> String {
    format_count(count.try_into().unwrap_or(i64::MAX))
}

/// Formats a size in bytes with three significant digits.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1000.0;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let digits = if value < 10.0 { 2 } else { usize::from(value < 99.95) };
    format!("{value:.digits$} {}", UNITS[unit])
}

/// Renders user text in a table cell. Text that is too long can be expanded.
pub fn cell(text: &str) -> Markup {
    let text = &*escape_controls(text, "\n\r\t");
    match text.char_indices().nth(CELL_CHARACTERS) {
        None => html! { span.text { (text) } },
        Some((end, _)) => {
            let (start, rest) = text.split_at(end);
            let shown = rest.char_indices().nth(2 * CELL_CHARACTERS);
            let (rest, is_cut) = shown.map_or((rest, false), |(end, _)| (&rest[..end], true));
            html! {
                details { summary { span.text { (start) "…" } } span.text { (rest) }
                    @if is_cut { "…" }
                }
            }
        }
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
pub fn field(label: &str, input: &Markup) -> Markup {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_three_digits() {
        let cases = [
            (0, "0 B"),
            (999, "999 B"),
            (1_000, "1.00 kB"),
            (12_345, "12.3 kB"),
            (123_456, "123 kB"),
            (999_999, "1.00 MB"),
            (5_000_000_000_000, "5.00 TB"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(size(bytes), expected);
        }
    }

    /// Markup in a key or a group name must be escaped.
    #[test]
    fn text_of_users_stays_text() {
        let text = "<script>alert(1)</script>\"'&";
        let short = cell(text).into_string();
        assert!(short.contains("&lt;script&gt;") && !short.contains("<script>"), "{short}");
        let long = cell(&text.repeat(1_000)).into_string();
        assert!(!long.contains("<script>") && long.len() < 20_000, "{}", long.len());
    }
}
