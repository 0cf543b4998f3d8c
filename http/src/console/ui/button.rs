//! Button styles, and links that look like buttons.

use maud::{Html, html};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ButtonStyle {
    /// The main action of a page or form.
    Primary,
    Secondary,
    /// An action that deletes data or interrupts clients.
    Danger,
    /// An action in a table row.
    Small,
}

impl ButtonStyle {
    pub(super) fn class(self) -> &'static str {
        match self {
            Self::Primary => "button primary",
            Self::Secondary => "button",
            Self::Danger => "button danger",
            Self::Small => "button small",
        }
    }
}

pub fn link_button(label: &str, path: &str, style: ButtonStyle) -> Html {
    html! { a class=(style.class()) href=(path) { (label) } }
}
