//! The routes of single sign-on, which need no credentials.
//!
//! A page without a session leads to `/console/login` at the console's own URL. That sets a cookie
//! for the attempt, and leads to the provider. The provider leads to the callback, which puts the
//! ID token into the cookies of the session.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::Query;
use axum::http::header::{ACCEPT, CACHE_CONTROL};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use milena_auth::token::{SignInAttempt, TokenError, encode_form};
use milena_broker::access::{AuthenticationGuard, CALLBACK_PATH, SingleSignOn, store_sign_out};
use milena_broker::api::Broker;
use milena_cluster::sign_out::SignOut;
use milena_runtime::system::clock::WallClock;

use crate::console::is_from_own_page;
use crate::console::sign_in_pages::{self, LOGIN_PATH, LOGOUT_PATH};
use crate::context::error::Failure;
use crate::server::cookies::Cookies;

/// The name of the mechanism in the audit log.
const MECHANISM: &str = "OIDC";
/// Starts the name of an attempt's cookie. Each tab has its own attempt.
const ATTEMPT: &str = "login-";
const ATTEMPT_LIFETIME: Duration = Duration::from_mins(30);
/// More attempts replace the earlier ones, so that the cookies stay small.
const MAX_ATTEMPTS: usize = 5;
const MAX_PAGE_BYTES: usize = 1024;
/// Set after a logout, so that the provider's own session does not sign the user in again.
const SIGNED_OUT: &str = "signed-out";
const SIGNED_OUT_LIFETIME: Duration = Duration::from_hours(30 * 24);

pub fn is_route(path: &str) -> bool {
    [LOGIN_PATH, CALLBACK_PATH, LOGOUT_PATH].contains(&path)
}

/// Leads a browser that opens a page of the console to the sign-in; `None` for other requests.
pub fn redirect(sign_on: &SingleSignOn, request: &Parts) -> Option<Response> {
    let accepted = request.headers.get(ACCEPT)?.to_str().ok()?;
    let page = request.uri.path_and_query()?.as_str();
    let is_page = request.method == Method::GET
        && accepted.contains("text/html")
        && (page == "/" || page.starts_with("/console"));
    let url = format!("{}{LOGIN_PATH}?{}", sign_on.url, encode_form([("next", page)]));
    is_page.then(|| Redirect::to(&url).into_response())
}

/// Responds to a request for which [`is_route`] holds.
pub async fn respond(
    broker: &Broker,
    sign_on: &SingleSignOn,
    guard: AuthenticationGuard<'_>,
    request: &Parts,
    mut cookies: Cookies,
) -> Response {
    let query = Query::<BTreeMap<String, String>>::try_from_uri(&request.uri);
    let query = query.map(|query| query.0).unwrap_or_default();
    let parameter = |name: &str| query.get(name).map_or("", String::as_str);
    let mut response = match (&request.method, request.uri.path()) {
        (&Method::GET, LOGIN_PATH) => begin(sign_on, parameter("next"), &mut cookies)
            .await
            .unwrap_or_else(|why| sign_in_pages::failed(StatusCode::BAD_GATEWAY, &why)),
        (&Method::GET, CALLBACK_PATH) => {
            finish(sign_on, &parameter, &mut cookies).await.unwrap_or_else(|why| {
                guard.failed(MECHANISM, None, &why);
                sign_in_pages::failed(StatusCode::FORBIDDEN, &why)
            })
        }
        (&Method::POST, LOGOUT_PATH) if is_from_own_page(&request.headers) => {
            // Also after a failure, because the next user of the browser must not get the session.
            cookies.end_session();
            cookies.set(SIGNED_OUT, "1", SIGNED_OUT_LIFETIME);
            match revoke(broker, sign_on, cookies.session()).await {
                Ok(()) => Redirect::to(LOGOUT_PATH).into_response(),
                Err(why) => {
                    tracing::warn!(why, "cannot revoke the token of a user who has signed out");
                    sign_in_pages::partly_signed_out(&why)
                }
            }
        }
        (&Method::GET, LOGOUT_PATH) if cookies.session().is_none() => {
            sign_in_pages::signed_out(sign_on.end_session_url().await.as_deref())
        }
        (&Method::GET, _) => Redirect::to("/console").into_response(),
        _ => Failure::forbidden("only the console's own pages may sign out").into_response(),
    };
    cookies.write(response.headers_mut());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

async fn begin(
    sign_on: &SingleSignOn,
    page: &str,
    cookies: &mut Cookies,
) -> Result<Response, String> {
    let attempt = SignInAttempt::new().ok_or("the system provides no random bytes")?;
    let url = sign_on.authorization_url(&attempt, cookies.get(SIGNED_OUT).is_some()).await?;
    let earlier = cookies.names(ATTEMPT);
    if earlier.len() >= MAX_ATTEMPTS {
        earlier.iter().for_each(|name| cookies.remove(name));
    }
    let value = format!("{}.{}", attempt.secret(), URL_SAFE_NO_PAD.encode(own_page(page)));
    cookies.set(&format!("{ATTEMPT}{}", attempt.state()), &value, ATTEMPT_LIFETIME);
    Ok(Redirect::to(&url).into_response())
}

async fn finish<'a>(
    sign_on: &SingleSignOn,
    parameter: &(dyn Fn(&str) -> &'a str + Sync),
    cookies: &mut Cookies,
) -> Result<Response, String> {
    let name = format!("{ATTEMPT}{}", parameter("state"));
    let kept = cookies.get(&name).and_then(|value| value.split_once('.'));
    let resumed = kept.and_then(|(secret, page)| {
        let page = String::from_utf8(URL_SAFE_NO_PAD.decode(page).ok()?).ok()?;
        Some((SignInAttempt::resume(secret, parameter("state"))?, page))
    });
    let (attempt, page) = resumed.ok_or_else(|| {
        format!("this browser has not begun the sign-in at {}, or it took too long", sign_on.url)
    })?;
    cookies.remove(&name);
    if parameter("code").is_empty() {
        let code =
            parameter("error").chars().take_while(|it| it.is_ascii_lowercase() || *it == '_');
        return Err(format!("the identity provider refuses: {}", String::from_iter(code.take(64))));
    }
    let (token, owner) = sign_on.redeem(&attempt, parameter("code")).await?;
    let left_ms = owner.valid_until_ms.saturating_sub(WallClock.now().0).max(1000);
    cookies.start_session(&token, Duration::from_millis(left_ms.unsigned_abs()))?;
    cookies.remove(SIGNED_OUT);
    tracing::info!(
        user = owner.name,
        groups = owner.groups.len(),
        "a user has signed in to the console"
    );
    Ok(Redirect::to(own_page(&page)).into_response())
}

/// Makes all nodes reject the token of a session, of which someone may have a copy.
async fn revoke(
    broker: &Broker,
    sign_on: &SingleSignOn,
    token: Option<String>,
) -> Result<(), String> {
    let Some(token) = token else { return Ok(()) };
    let owner = match sign_on.owner(&token).await {
        Ok(owner) => owner,
        // Other nodes may have the key.
        Err(error @ TokenError::UnknownKey(_)) => return Err(error.to_string()),
        Err(_) => return Ok(()),
    };
    let sign_out =
        SignOut { token_id: owner.token_id, user: owner.name, expires_at_ms: owner.valid_until_ms };
    let stored = store_sign_out(broker, &sign_out).await;
    stored.map_err(|code| format!("the active controller has not stored the sign-out ({code})"))?;
    tracing::info!(user = sign_out.user, "a user has signed out of the console");
    Ok(())
}

/// The page to return to. A link must not lead a user who has just signed in to another site.
fn own_page(page: &str) -> &str {
    let is_own = page.starts_with("/console")
        && page.len() <= MAX_PAGE_BYTES
        && page.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
        && !page.split('?').take(1).any(|path| is_route(path) || path.contains("//"));
    if is_own { page } else { "/console" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sign_in_returns_only_to_a_page_of_the_console() {
        assert_eq!(own_page("/console/topics?sort=name"), "/console/topics?sort=name");
        for page in [
            "https://a.test",
            "//a.test",
            "/console/..//a.test",
            "/console\r\nA: b",
            "/console/login",
        ] {
            assert_eq!(own_page(page), "/console", "{page}");
        }
    }
}
