//! Badges, alerts and progress bars.

use maud::{Html, html};

use super::format::percent;
use super::icon::{self, icon};
use super::text::{escape, prose};

/// The fraction above which [`usage`] turns red.
const HIGH_USAGE: f64 = 0.85;

/// The meaning of a colour. The text must convey it too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    #[default]
    Neutral,
    /// Healthy. The script withdraws such claims while the node does not respond.
    Good,
    Info,
    Warning,
    Danger,
}

impl Tone {
    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Danger => "danger",
        }
    }
}

pub fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone.class()) { (escape(text)) } }
}

/// Renders a message box. `title` may contain code in backticks, and `body` may be empty.
pub fn alert(tone: Tone, title: &str, body: &Html) -> Html {
    let (symbol, role) = match tone {
        Tone::Neutral | Tone::Info => (icon::INFO, "status"),
        Tone::Good => (icon::GOOD, "status"),
        Tone::Warning => (icon::WARNING, "alert"),
        Tone::Danger => (icon::DANGER, "alert"),
    };
    html! {
        div.alert.(tone.class()) role=(role) {
            (icon(symbol))
            div { p.title { (prose(title)) } (body) }
        }
    }
}

/// Renders how much of a task is done, from 0 to 1. `label` is for screen readers.
pub fn progress(label: &str, fraction: f64) -> Html {
    html! {
        span.gauge {
            progress max="1" value=(format!("{fraction:.3}")) aria-label=(label) {}
            span { (percent(fraction)) }
        }
    }
}

/// Renders how much of a capacity is used, from 0 to 1. `label` is for screen readers.
pub fn usage(label: &str, fraction: f64) -> Html {
    html! {
        span.gauge.full[fraction >= HIGH_USAGE] {
            meter max="1" value=(format!("{fraction:.3}")) aria-label=(label) {}
            span { (percent(fraction)) }
        }
    }
}
