//! What the pages of links share: paths, states and lags.

use axum::response::Response;
use maud::{Html, html};
use milena_admin::mirror::status::{MirrorLag, MirrorState};

use crate::console::cluster::header::MIRRORING;
use crate::console::ui::format::{NONE, count, millis, number};
use crate::console::ui::{
    ButtonStyle, Page, Section, Tone, alert, badge, link_button, path_of, prose, redirect,
};
use crate::context::request_context::HttpRequestContext;

pub fn link_path(link: &str) -> String {
    path_of(MIRRORING, link)
}

pub fn link_page(link: &str) -> Page {
    Page::new(Section::Cluster, link).parent("Mirroring", MIRRORING)
}

/// Responds to a successful change: with the sections that have lines, or else with a redirect to
/// the link.
pub fn outcome(
    context: &HttpRequestContext,
    link: &str,
    done: &str,
    sections: &[(&str, Vec<String>)],
) -> Response {
    if sections.iter().all(|(_, lines)| lines.is_empty()) {
        return redirect(&link_path(link));
    }
    let content = html! {
        (alert(Tone::Good, done, &html! {}))
        @for (title, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
            (alert(Tone::Warning, title, &html! { @for line in lines { p { (prose(line)) } } }))
        }
        div { (link_button("Show the link", &link_path(link), ButtonStyle::Secondary)) }
    };
    link_page(link).render(context, &content)
}

pub fn state_badge(state: MirrorState) -> Html {
    let tone = match state {
        MirrorState::Mirroring => Tone::Good,
        MirrorState::Promoted | MirrorState::FailedOver => Tone::Neutral,
        MirrorState::Reversing | MirrorState::Truncating | MirrorState::Promoting => Tone::Info,
        MirrorState::Paused | MirrorState::Unknown => Tone::Warning,
        MirrorState::Disconnected | MirrorState::Stopped => Tone::Danger,
    };
    let (first, rest) = state.label().split_at(1);
    badge(tone, &format!("{}{rest}", first.to_ascii_uppercase()))
}

pub fn is_switched(state: MirrorState) -> bool {
    matches!(state, MirrorState::Promoted | MirrorState::FailedOver)
}

pub fn format_records(records: i64, is_lower_bound: bool) -> String {
    format!("{}{}", if is_lower_bound { "≥ " } else { "" }, number(records))
}

pub fn format_age(seconds: Option<f64>) -> String {
    seconds.map_or_else(|| NONE.to_owned(), |seconds| millis(seconds * 1000.0))
}

/// Renders the lag in records and in time. What is switched has none.
pub fn lag_cells(state: MirrorState, lag: MirrorLag) -> [Html; 2] {
    let cells = [format_records(lag.records, lag.is_lower_bound), format_age(lag.seconds)];
    cells.map(|text| html! { @if is_switched(state) { (NONE) } @else { (text) } })
}

/// Says what a failover would lose.
pub fn describe_loss(lag: MirrorLag) -> String {
    let records = count(lag.records, "record");
    match (lag.is_lower_bound, lag.seconds) {
        (false, _) => format!("A failover would lose {records} now."),
        (true, None) => format!("A failover would lose {records}, and possibly more."),
        (true, Some(_)) => format!(
            "A failover would lose {records}, and anything else that the source has accepted in \
             the last {}.",
            format_age(lag.seconds)
        ),
    }
}
