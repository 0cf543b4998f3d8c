//! The parsers of `milena_auth` that the security targets do not reach.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use milena_auth::authority::RequestedKey;
use milena_auth::basic::BasicLogin;
use milena_auth::node_certificate::NodeKey;
use milena_auth::redact;
use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_auth::tls::PrincipalRules;
use milena_auth::token::AccessToken;
use milena_runtime::security::Principal;

use crate::parser::{Harness, TextParser, unchanged};

const RULES: [&str; 3] = [
    r"RULE:^CN=(.*?),OU=(?<unit>[a-z&&[^x]]{1,9})\/?.*$/$1@${unit}\$/L, DEFAULT",
    r"RULE:(?i)\Qcn=\E([a-z]++)(?=,)(?:\x41|\u00e4|\07|[\w\s,=-])*/$1/U",
    r"RULE:CN=\p{Alpha}(n)\1.*/$0/",
];

pub fn principal_rules() -> Harness {
    Harness::of_text(RULES, |text| {
        let rules = PrincipalRules::read(text).map_err(|error| error.to_string());
        Ok(rules.map(|rules| rules.name("CN=ann,OU=shop,O=Köln")).is_ok())
    })
}

static CREDENTIALS: &[TextParser] = &[
    (&["ann:pass:word"], |text| {
        let _ = BasicLogin::read(text);
        Ok(BasicLogin::read(&STANDARD.encode(text)).is_ok_and(|it| text.starts_with(it.user())))
    }),
    (&[r#"{"access_token":"e30.eyJleHAiOjIwMDB9.c","expires_in":300}"#], |text| {
        let _ = AccessToken::from_response(400, text.as_bytes(), 1_000);
        Ok(AccessToken::from_response(200, text.as_bytes(), 1_000).is_ok())
    }),
    (&[r#"{"iat":1,"exp":2000.5}"#], |claims| {
        let claims = base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(claims);
        Ok(AccessToken::new(&format!("e30.{claims}.c"), 1_000).renew_at_ms() > 1_000)
    }),
    (&["https://a:b@c/?token=eyJhbGciOiJub25lIn0 password=\"x\""], |text| {
        let _ = (
            redact::scrub(&format!("{text:?} is invalid"), text),
            redact::may_display_key(text, ""),
        );
        Ok(redact::may_contain_secret(text))
    }),
    (&["User:CN=a"], |text| {
        let _ = Principal::from_bytes(&text.as_bytes().to_vec().into());
        let Some(principal) = Principal::parse(text) else { return Ok(false) };
        unchanged(&principal, Principal::from_bytes(&principal.to_bytes()).as_ref())
    }),
];

pub fn credentials() -> Harness {
    Harness::of_table(CREDENTIALS)
}

/// The messages that a server sends to a SCRAM client. No input has the server's signature.
pub fn scram_challenge() -> Harness {
    Harness::of_bytes(["r=clientserver,s=c2FsdA==,i=4096,x=y"], |message| {
        let (mut client, _) = ScramClient::begin(ScramMechanism::Sha256, "a", "b", "client");
        let is_accepted = client.prove(message).is_ok();
        if is_accepted && client.finish(&[b"v=", message].concat()).is_ok() {
            return Err("a wrong signature of the server is accepted".to_owned());
        }
        Ok(is_accepted)
    })
}

/// A joining node's request for a certificate. An input is its DER form.
pub fn signing_request() -> Harness {
    let request = NodeKey::generate().and_then(|key| key.signing_request());
    let request = request.expect("the system has random numbers");
    let body: String = request.lines().filter(|line| !line.starts_with('-')).collect();
    Harness::of_bytes([STANDARD.decode(body).expect("PEM is base64")], |der| {
        let (label, body) = ("CERTIFICATE REQUEST-----", STANDARD.encode(der));
        let text = format!("-----BEGIN {label}\n{body}\n-----END {label}\n");
        Ok(RequestedKey::from_request(&text).is_some())
    })
}
