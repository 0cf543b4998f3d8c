//! The console as a client of an OpenID Connect provider. Only a sign-out is stored, in the
//! metadata, so any node can serve any step.

use std::sync::Arc;

use milena_auth::token::{
    ClientCredentials, SignInAttempt, TokenError, TokenOwner, check_id_token, encode_form,
};
use milena_client::http_client::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use milena_client::http_client::{HttpRequest, HttpUrl, Method};
use milena_cluster::configs::Secret;

use super::identity_provider::IdentityProvider;
use super::token_verifier::TokenVerifier;

/// Where the provider sends the browser back to, below the console's URL.
pub const CALLBACK_PATH: &str = "/console/login/callback";

#[derive(Debug)]
pub struct SingleSignOn {
    /// Where browsers reach the listener's root: the scheme, the host, the port and a proxy's
    /// prefix, without a final slash.
    pub url: String,
    pub provider: Arc<IdentityProvider>,
    pub client_id: String,
    /// `None` for a public client.
    pub client_secret: Option<Secret<String>>,
    /// Separated by spaces.
    pub scopes: String,
    /// The claim that names the user.
    pub user_claim: String,
    /// Its audience is the client id.
    pub verifier: Arc<TokenVerifier>,
}

impl SingleSignOn {
    /// Where a browser signs in. With `asks_again`, the provider's own session is not enough.
    ///
    /// # Errors
    /// Why the provider is unavailable.
    pub async fn authorization_url(
        &self,
        attempt: &SignInAttempt,
        asks_again: bool,
    ) -> Result<String, String> {
        let endpoints = self.provider.endpoints().await?;
        let (callback, of_attempt) = (self.callback(), attempt.request_parameters());
        let parameters =
            [("client_id", &*self.client_id), ("redirect_uri", &callback), ("scope", &self.scopes)];
        let parameters = parameters
            .into_iter()
            .chain(of_attempt.iter().map(|(name, value)| (*name, value.as_str())))
            .chain(asks_again.then_some(("prompt", "login")));
        Ok(with_query(&endpoints.authorization_endpoint, &encode_form(parameters)))
    }

    /// Exchanges the provider's code for an ID token, and verifies that.
    ///
    /// # Errors
    /// The reason, which contains no secret.
    pub async fn redeem(
        &self,
        attempt: &SignInAttempt,
        code: &str,
    ) -> Result<(String, TokenOwner), String> {
        let endpoints = self.provider.endpoints().await?;
        let url = HttpUrl::parse_secure(&endpoints.token_endpoint).map_err(|it| it.to_string())?;
        let (mut request, callback) = (HttpRequest::new(Method::POST, url), self.callback());
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &callback),
            ("code_verifier", attempt.secret()),
        ];
        let methods = &endpoints.token_endpoint_auth_methods_supported;
        let takes_basic =
            methods.is_empty() || methods.iter().any(|it| it == "client_secret_basic");
        match self.client_secret.as_ref().map(Secret::reveal) {
            Some(secret) if takes_basic => {
                request.headers.insert(AUTHORIZATION, self.basic_authorization(secret)?);
            }
            secret => {
                form.push(("client_id", &self.client_id));
                form.extend(secret.map(|secret| ("client_secret", secret.as_str())));
            }
        }
        request.headers.extend([
            (ACCEPT, HeaderValue::from_static("application/json")),
            (CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded")),
        ]);
        request.body = encode_form(form).into();
        request.follows_redirects = false;
        let response = self.provider.client.send(&request).await.map_err(|it| it.to_string())?;
        let token = attempt.id_token(response.status, &response.body)?;
        let owner = self.owner(&token).await.map_err(|error| error.to_string())?;
        Ok((token, owner))
    }

    /// Verifies an ID token.
    pub async fn owner(&self, token: &str) -> Result<TokenOwner, TokenError> {
        let owner = self.verifier.check(token).await?;
        check_id_token(token, &self.client_id, &self.user_claim).map(|()| owner)
    }

    /// Where a user ends the session at the provider, if that is possible now. The URL lacks the
    /// ID token, which would stay in the browser's history while it is valid.
    pub async fn end_session_url(&self) -> Option<String> {
        let endpoints = self.provider.endpoints().await.ok()?;
        let query = encode_form([("client_id", &*self.client_id)]);
        Some(with_query(endpoints.end_session_endpoint.as_ref()?, &query))
    }

    fn callback(&self) -> String {
        format!("{}{CALLBACK_PATH}", self.url)
    }

    fn basic_authorization(&self, secret: &str) -> Result<HeaderValue, String> {
        let (client_id, client_secret) = (self.client_id.clone(), secret.to_owned());
        let client =
            ClientCredentials { client_id, client_secret, scope: None, is_url_encoded: true };
        let mut header =
            HeaderValue::try_from(client.authorization()).map_err(|it| it.to_string())?;
        header.set_sensitive(true);
        Ok(header)
    }
}

/// An endpoint may have a query of its own.
fn with_query(endpoint: &str, query: &str) -> String {
    format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' })
}
