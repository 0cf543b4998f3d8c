//! The title, tabs and state badge that the pages of a group share.

use maud::Html;

use crate::console::ui::{Page, Section, Tone, badge, path_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupTab {
    Overview,
    Settings,
}

pub fn group_path(id: &str) -> String {
    path_of(Section::Groups.path(), id)
}

pub fn settings_path(id: &str) -> String {
    format!("{}/settings", group_path(id))
}

/// Returns a group's page without actions.
pub fn group_page(id: &str, current: GroupTab) -> Page {
    Page::new(Section::Groups, id)
        .parent("Groups", Section::Groups.path())
        .tab("Overview", &group_path(id), current == GroupTab::Overview)
        .tab("Settings", &settings_path(id), current == GroupTab::Settings)
}

/// Renders a state that a coordinator reports. A rebalance is a warning.
pub fn state_badge(state: &str) -> Html {
    let tone = match state {
        "Stable" => Tone::Good,
        "Empty" | "Dead" => Tone::Neutral,
        _ => Tone::Warning,
    };
    badge(tone, state)
}
