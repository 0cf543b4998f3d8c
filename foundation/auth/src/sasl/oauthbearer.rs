//! OAUTHBEARER (RFC 7628): the client sends a token that an identity provider has issued.
//! [`TokenRules`](crate::token::TokenRules) check it.
//!
//! The response to a valid token is empty. The response to a rejected one is [`REJECTION`], without
//! an error code. The client acknowledges it with [`ACKNOWLEDGEMENT`], and only then does
//! authentication fail, with [`SaslError::InvalidToken`].

use super::error::{INVALID_TOKEN, SaslError};
use super::names::unescape;

/// Separates the fields of the client's message.
const SEPARATOR: char = '\u{1}';

/// The server's response to a rejected token.
pub const REJECTION: &str = INVALID_TOKEN;
/// The client's response to [`REJECTION`].
pub const ACKNOWLEDGEMENT: &[u8] = &[1];

/// The client's message.
#[derive(Clone, PartialEq, Eq)]
pub struct OAuthBearerLogin<'a> {
    pub token: &'a str,
    /// The authorization id, which may be missing.
    identity: Option<String>,
}

impl std::fmt::Debug for OAuthBearerLogin<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OAuthBearerLogin").finish_non_exhaustive()
    }
}

impl<'a> OAuthBearerLogin<'a> {
    /// Reads `n,[a=authzid],^Aauth=Bearer TOKEN^A[key=value^A…]^A`, where `^A` is the byte 1.
    ///
    /// # Errors
    /// When the message is malformed or requires channel binding.
    pub fn read(message: &'a [u8]) -> Result<Self, SaslError> {
        let malformed = SaslError::Malformed;
        let text = std::str::from_utf8(message).map_err(|_| malformed("not UTF-8"))?;
        let rest = text.strip_prefix("n,").ok_or(malformed("channel binding is not supported"))?;
        let (identity, fields) =
            rest.split_once(",\u{1}").ok_or(malformed("the header is not terminated"))?;
        let identity = match identity.strip_prefix("a=").map(unescape) {
            Some(Some(identity)) => Some(identity),
            None if identity.is_empty() => None,
            _ => return Err(malformed("bad authorization id")),
        };
        let fields =
            fields.strip_suffix("\u{1}\u{1}").ok_or(malformed("the fields are not terminated"))?;
        let mut token = None;
        for field in fields.split(SEPARATOR) {
            let (key, value) = field.split_once('=').ok_or(malformed("a field has no value"))?;
            if !is_field_name(key) {
                return Err(malformed("a field name has characters other than letters"));
            }
            // Other fields are extensions, which have no meaning here.
            if key == "auth" && token.replace(value).is_some() {
                return Err(malformed("there are several tokens"));
            }
        }
        let (scheme, token) =
            token.and_then(|value| value.split_once(' ')).ok_or(malformed("there is no token"))?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(malformed("the token is not a bearer token"));
        }
        Ok(Self { token: token.trim_start_matches(' '), identity })
    }

    /// Checks that the authorization id, if there is one, is the token's user.
    pub fn check(&self, user: &str) -> Result<(), SaslError> {
        match &self.identity {
            Some(identity) if identity != user => Err(SaslError::OtherIdentity),
            _ => Ok(()),
        }
    }
}

fn is_field_name(key: &str) -> bool {
    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic())
}

/// Builds the client's initial message. Some servers require extensions, which are name-value
/// pairs.
///
/// # Errors
/// When the token or an extension contains characters that the message cannot hold.
pub fn login<'a>(
    token: &str,
    extensions: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<Vec<u8>, SaslError> {
    let is_text = |text: &str| !text.is_empty() && !text.contains(|sign: char| sign.is_control());
    if !is_text(token) || token.contains(' ') {
        return Err(SaslError::Malformed("the token is empty or contains spaces"));
    }
    let mut message = format!("n,,{SEPARATOR}auth=Bearer {token}{SEPARATOR}");
    for (key, value) in extensions {
        if !is_field_name(key) || key == "auth" || !is_text(value) {
            return Err(SaslError::Malformed(
                "an extension must have an alphabetic name and a value",
            ));
        }
        message.extend([key, "=", value, "\u{1}"]);
    }
    message.push(SEPARATOR);
    Ok(message.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Third-party clients can authenticate, but not as another user.
    #[test]
    fn messages_of_clients_are_read() {
        for message in [
            &login("a.b.c", []).unwrap()[..],
            &login("a.b.c", [("logicalCluster", "lkc-1=2"), ("x", "y")]).unwrap(),
            b"n,a=alice,\x01auth=bearer  a.b.c\x01\x01",
            b"n,,\x01host=h\x01auth=BEARER a.b.c\x01port=9092\x01\x01",
        ] {
            let login = OAuthBearerLogin::read(message).unwrap();
            assert_eq!(login.token, "a.b.c");
            assert_eq!(login.check("alice"), Ok(()));
            assert!(!format!("{login:?}").contains("a.b.c"));
        }
        let other = b"n,a=a=2Cb,\x01auth=Bearer t\x01\x01";
        let other = OAuthBearerLogin::read(other).unwrap();
        assert_eq!(other.check("a,b"), Ok(()));
        assert_eq!(other.check("alice"), Err(SaslError::OtherIdentity));
    }

    /// A message must not mean one thing to Milena and another to a proxy in front of it.
    #[test]
    fn malformed_messages_are_rejected() {
        let broken: [&[u8]; 12] = [
            b"",
            b"n,,",
            b"p=tls,,\x01auth=Bearer t\x01\x01",
            b"n,alice,\x01auth=Bearer t\x01\x01",
            b"n,a=x=,\x01auth=Bearer t\x01\x01",
            b"n,,\x01auth=Bearer t\x01",
            b"n,,\x01auth=Bearer t",
            b"n,,\x01auth=Basic t\x01\x01",
            b"n,,\x01auth=Bearer\x01\x01",
            b"n,,\x01host=h\x01\x01",
            b"n,,\x01auth=Bearer t\x01auth=Bearer u\x01\x01",
            b"n,,\x01auth=Bearer t\x01a1=x\x01\x01",
        ];
        for message in broken {
            let read = OAuthBearerLogin::read(message);
            assert!(matches!(read, Err(SaslError::Malformed(_))), "{message:?}: {read:?}");
        }
        assert!(login("", []).is_err() && login("a b", []).is_err());
        assert!(login("t", [("auth", "x")]).is_err() && login("t", [("a", "\u{1}")]).is_err());
    }
}
