//! The pages of single sign-on that a user sees without a session.

use axum::http::StatusCode;
use axum::response::Response;
use maud::html;

use super::ui::{Page, Section, Tone, alert, sentence};

pub const LOGIN_PATH: &str = "/console/login";
pub const LOGOUT_PATH: &str = "/console/logout";
/// Asks for a password instead. A browser then sends it for this folder, which has all pages.
pub const PASSWORD_PATH: &str = "/login";

pub fn failed(status: StatusCode, why: &str) -> Response {
    let content = html! {
        (alert(Tone::Danger, "You are not signed in", &html! { p { (sentence(why)) } }))
        p { a href=(LOGIN_PATH) { "Try again" } }
        p { a href=(PASSWORD_PATH) { "Sign in with a password" } }
    };
    Page::new(Section::Overview, "The sign-in has failed").status(status).respond(None, &content)
}

pub fn partly_signed_out(why: &str) -> Response {
    let details = html! {
        p { (sentence(why)) }
        p { "A copy of this browser's cookies stays valid until the session's token expires. If "
            "someone may have one, ask an administrator to deny your user all operations." }
    };
    let content = html! {
        (alert(Tone::Danger, "Only this browser is signed out", &details))
        p { a href=(LOGIN_PATH) { "Sign in again" } }
    };
    let page = Page::new(Section::Overview, "The sign-out is incomplete");
    page.status(StatusCode::SERVICE_UNAVAILABLE).respond(None, &content)
}

/// `at_provider` ends the session at the identity provider.
pub fn signed_out(at_provider: Option<&str>) -> Response {
    let content = html! {
        p { a href=(LOGIN_PATH) { "Sign in again" } }
        @if let Some(url) = at_provider {
            p { a href=(url) { "Sign out at the identity provider too" } }
        }
    };
    Page::new(Section::Overview, "You have signed out").respond(None, &content)
}
