//! Authenticates a browser by the cookies of single sign-on. Other credentials take precedence.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use milena_broker::access::SingleSignOn;

use crate::console::is_from_own_page;
use crate::console::relative_links::make_relative;
use crate::console::sign_in_pages::PASSWORD_PATH;
use crate::context::connection::{ClientConnection, LISTENER};
use crate::context::error::Failure;
use crate::server::authentication::{self, Logins, RequestUser};
use crate::server::cookies::Cookies;
use crate::server::sign_in;

/// The pages without a session need them too. They are the same in every cluster.
const ASSETS: &str = "/console/assets/";
const FOREIGN_CHANGE: &str = "a session of the console can make changes only from the console's \
    own pages; programs authenticate with a password, a token or a certificate";

/// As [`authentication::check`], on a node with single sign-on.
pub async fn check<F: Future<Output = Response>>(
    logins: &Logins,
    sign_on: &SingleSignOn,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let client = request.extensions().get::<Arc<ClientConnection>>().cloned();
    let Some(client) = client.filter(|client| !client.is_for_monitoring()) else {
        return authentication::check(logins, request, next).await;
    };
    let (mut head, body) = request.into_parts();
    let cookies = Cookies::take(&mut head.headers, &sign_on.url);
    if sign_in::is_route(head.uri.path()) {
        let guard = logins.broker.guard(LISTENER, client.ends.remote.ip());
        let response = sign_in::respond(&logins.broker, sign_on, guard, &head, cookies).await;
        return make_relative(head.uri.path(), response).await;
    }
    if head.uri.path() == PASSWORD_PATH {
        let to_console = |_| make_relative(PASSWORD_PATH, Redirect::to("/console").into_response());
        return authentication::check(logins, Request::from_parts(head, body), to_console).await;
    }
    if head.method == Method::GET && head.uri.path().starts_with(ASSETS) {
        head.headers.remove(AUTHORIZATION);
        head.extensions.insert(authentication::Public);
    } else if head.headers.contains_key(AUTHORIZATION) {
        return authentication::check(logins, Request::from_parts(head, body), next).await;
    } else if let Some(token) = cookies.session()
        && let Ok(owner) = sign_on.owner(&token).await
    {
        // SameSite lets the other hosts of a company's domain send the cookies.
        if !head.method.is_safe() && !is_from_own_page(&head.headers) {
            return Failure::forbidden(FOREIGN_CHANGE).into_response();
        }
        head.extensions.insert(RequestUser::of_token(&sign_on.verifier, &owner));
    }
    let sign_in = sign_in::redirect(sign_on, &head);
    let is_browser = head.headers.contains_key("sec-fetch-site");
    let mut response = authentication::check(logins, Request::from_parts(head, body), next).await;
    if response.status() != StatusCode::UNAUTHORIZED {
        return response;
    }
    // A page whose session has ended must not make the browser ask for a password.
    if is_browser {
        response.headers_mut().remove(WWW_AUTHENTICATE);
    }
    sign_in.unwrap_or(response)
}
