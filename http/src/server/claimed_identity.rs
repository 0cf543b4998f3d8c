//! Who a request claims to be, for the password throttle and the audit log.

use axum::http::header::{AUTHORIZATION, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue};
use milena_auth::basic::BasicLogin;
use milena_broker::access::{PasswordAttempt, UNKNOWN_MECHANISM};

/// The parts of the header `Authorization` that are no secret.
#[derive(Debug)]
pub struct Claim {
    /// `Basic`, `Bearer`, or [`UNKNOWN_MECHANISM`].
    pub mechanism: &'static str,
    /// The user, if the request has a well-formed password.
    pub user: Option<String>,
}

impl Claim {
    /// Reads the claim without verifying it.
    pub fn of(headers: &HeaderMap) -> Self {
        let header = headers.get(AUTHORIZATION).and_then(|header| header.to_str().ok());
        let (scheme, credentials) =
            header.and_then(|text| text.split_once(' ')).unwrap_or_default();
        if scheme.eq_ignore_ascii_case("basic") {
            let user = BasicLogin::read(credentials).ok().map(|login| login.user().to_owned());
            return Self { mechanism: "Basic", user };
        }
        let is_bearer = scheme.eq_ignore_ascii_case("bearer");
        Self { mechanism: if is_bearer { "Bearer" } else { UNKNOWN_MECHANISM }, user: None }
    }

    /// Describes the request to the throttle, if it has a password.
    pub fn attempt<'a>(&'a self, headers: &'a HeaderMap) -> Option<PasswordAttempt<'a>> {
        Some(PasswordAttempt {
            user: self.user.as_deref()?,
            client: headers.get(USER_AGENT).map(HeaderValue::as_bytes).unwrap_or_default(),
            secret: headers.get(AUTHORIZATION).map(HeaderValue::as_bytes),
        })
    }
}
