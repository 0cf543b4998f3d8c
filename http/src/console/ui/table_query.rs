//! The query string of a page with tables.

use axum::extract::Query;
use axum::http::request::Parts;
use maud::{Html, html};

use super::page::PageFailure;
use crate::context::error::Failure;
use crate::context::handler::{Argument, ArgumentError, IncomingRequest};
use crate::context::resource::encode_path_segment;

/// The query parameters of a page. A [`Table`](super::Table) reads `search`, `sort`, `order` and
/// `page`, and its links keep all others.
#[derive(Clone, Debug, Default)]
pub struct TableQuery {
    pub(super) pairs: Vec<(String, String)>,
    prefix: &'static str,
}

impl TableQuery {
    pub fn of_request(head: &Parts) -> Result<Self, Failure> {
        let query = Query::<Vec<(String, String)>>::try_from_uri(&head.uri);
        Ok(query.map_err(Failure::bad_query)?.0.into())
    }

    /// Returns the query for another table on the same page, whose parameters start with `prefix`.
    pub fn prefixed(&self, prefix: &'static str) -> Self {
        Self { pairs: self.pairs.clone(), prefix }
    }

    /// Returns a parameter without surrounding whitespace; empty if it is missing.
    pub fn text(&self, name: &str) -> &str {
        let name = self.full_name(name);
        self.pairs.iter().find(|(key, _)| *key == name).map_or("", |(_, value)| value.trim())
    }

    /// Returns a relative link to this page with some parameters changed. An empty value removes
    /// the parameter.
    pub fn link(&self, changes: &[(&str, &str)]) -> String {
        let changes: Vec<(String, String)> =
            changes.iter().map(|(name, value)| (self.full_name(name), (*value).into())).collect();
        let kept = self.pairs.iter().filter(|(key, _)| changes.iter().all(|(name, _)| name != key));
        let pairs =
            kept.chain(&changes).filter(|(_, value)| !value.is_empty()).map(|(key, value)| {
                format!("{}={}", encode_path_segment(key), encode_path_segment(value))
            });
        format!("?{}", pairs.collect::<Vec<_>>().join("&"))
    }

    pub(super) fn full_name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }
}

impl From<Vec<(String, String)>> for TableQuery {
    fn from(pairs: Vec<(String, String)>) -> Self {
        Self { pairs, prefix: "" }
    }
}

impl Argument for TableQuery {
    fn take(request: &mut IncomingRequest) -> Result<Self, ArgumentError> {
        Ok(Self::of_request(&request.head).map_err(PageFailure::from)?)
    }
}

/// Renders a switch between values of the query parameter `name`, from values and their labels.
pub fn segments(query: &TableQuery, name: &str, options: &[(&str, &str)], chosen: &str) -> Html {
    html! {
        div.segments {
            @for (value, label) in options {
                a href=(query.link(&[(name, value), ("page", "")]))
                    aria-current=[(*value == chosen).then_some("true")] { (label) }
            }
        }
    }
}
