//! The client side of SASL authentication.

use std::collections::BTreeMap;
use std::fmt;

use milena_auth::jaas::{JaasConfig, LoginModule};
use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_auth::sasl::{self, SaslError, oauthbearer, plain};

#[cfg(feature = "tls")]
use crate::access_tokens::AccessTokens;

/// A client's SASL mechanism and credentials.
pub(crate) struct Login {
    mechanism: Mechanism,
    secret: LoginSecret,
}

enum LoginSecret {
    Password {
        user: String,
        password: String,
        /// Whether the user is the id of a delegation token, and the password its secret.
        is_token: bool,
    },
    /// The token source for OAUTHBEARER.
    #[cfg(feature = "tls")]
    Tokens(Box<AccessTokens>),
}

impl LoginSecret {
    #[cfg(feature = "tls")]
    fn tokens(properties: &BTreeMap<String, String>, jaas: &JaasConfig) -> Result<Self, String> {
        Ok(Self::Tokens(Box::new(AccessTokens::from_properties(properties, jaas)?)))
    }

    #[cfg(not(feature = "tls"))]
    fn tokens(_: &BTreeMap<String, String>, _: &JaasConfig) -> Result<Self, String> {
        Err("OAUTHBEARER needs the Cargo feature `tls` of milena-client".to_owned())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
}

/// The state of one SASL exchange, which the broker's responses advance.
pub(crate) enum LoginExchange {
    /// PLAIN: the response is empty.
    Plain,
    /// OAUTHBEARER: the response is empty, or rejects the token.
    #[cfg_attr(not(feature = "tls"), expect(dead_code))]
    Token,
    /// SCRAM: the broker's challenge comes next.
    Challenge(ScramClient),
    /// SCRAM: the broker's own proof comes next.
    ServerProof(ScramClient),
    /// No message is left to send.
    Over,
}

impl Login {
    /// Reads `sasl.mechanism` and `sasl.jaas.config`.
    ///
    /// # Errors
    /// When a value is missing or invalid. The message names keys but no secrets.
    pub(crate) fn from_properties(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let get = |key: &str| {
            let value = properties.get(key).map(|value| value.trim());
            value.filter(|value| !value.is_empty())
        };
        let name = get("sasl.mechanism").unwrap_or("GSSAPI");
        let mechanism = match name {
            "PLAIN" => Mechanism::Plain,
            "OAUTHBEARER" => Mechanism::OAuthBearer,
            name => Mechanism::Scram(ScramMechanism::of_name(name).ok_or_else(|| {
                format!(
                    "sasl.mechanism={name} is not supported; use PLAIN, SCRAM-SHA-256, \
                     SCRAM-SHA-512 or OAUTHBEARER"
                )
            })?),
        };
        let text = get("sasl.jaas.config").ok_or("sasl.jaas.config is missing")?;
        let wrong = |why: &dyn fmt::Display| format!("sasl.jaas.config: {why}");
        let jaas = JaasConfig::read(text).map_err(|error| wrong(&error))?;
        let wanted = match mechanism {
            Mechanism::Plain => LoginModule::Plain,
            Mechanism::Scram(_) => LoginModule::Scram,
            Mechanism::OAuthBearer => LoginModule::OAuthBearer,
        };
        if jaas.module != wanted {
            return Err(wrong(&format!("its login module does not match {name}")));
        }
        let secret = if mechanism == Mechanism::OAuthBearer {
            LoginSecret::tokens(properties, &jaas)?
        } else {
            let (user, password) =
                jaas.login().ok_or_else(|| wrong(&"it needs a username and a password"))?;
            LoginSecret::Password {
                user: user.to_owned(),
                password: password.to_owned(),
                is_token: jaas.option("tokenauth") == Some("true"),
            }
        };
        Ok(Self { mechanism, secret })
    }

    /// Returns the name of the mechanism.
    pub(crate) fn mechanism(&self) -> &'static str {
        match self.mechanism {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(mechanism) => mechanism.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// Starts an exchange and returns the first message.
    ///
    /// # Errors
    /// When no token can be obtained, or the system's random number generator fails.
    pub(crate) async fn begin(&self) -> Result<(LoginExchange, Vec<u8>), String> {
        let failed = |error: SaslError| error.to_string();
        match (&self.secret, self.mechanism) {
            #[cfg(feature = "tls")]
            (LoginSecret::Tokens(tokens), _) => {
                let token = tokens.token().await?;
                let message = oauthbearer::login(&token, tokens.extensions()).map_err(failed)?;
                Ok((LoginExchange::Token, message))
            }
            (LoginSecret::Password { user, password, is_token }, Mechanism::Scram(mechanism)) => {
                let begin =
                    if *is_token { ScramClient::begin_by_token } else { ScramClient::begin };
                let nonce = sasl::nonce().map_err(failed)?;
                let (scram, message) = begin(mechanism, user, password, &nonce);
                Ok((LoginExchange::Challenge(scram), message))
            }
            (LoginSecret::Password { user, password, .. }, _) => {
                Ok((LoginExchange::Plain, plain::login(user, password)))
            }
        }
    }
}

impl LoginExchange {
    /// Handles a response from the broker. Returns the next message, or `None` if authentication is
    /// complete.
    ///
    /// # Errors
    /// When the broker violates the mechanism, or cannot prove that it knows the password.
    pub(crate) fn respond(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, SaslError> {
        match std::mem::replace(self, Self::Over) {
            // The broker responds to the acknowledgement with an error that gives the reason.
            Self::Token if !response.is_empty() => Ok(Some(oauthbearer::ACKNOWLEDGEMENT.to_vec())),
            Self::Challenge(mut scram) => {
                let proof = scram.prove(response)?;
                *self = Self::ServerProof(scram);
                Ok(Some(proof))
            }
            Self::ServerProof(scram) => scram.finish(response).map(|()| None),
            Self::Plain | Self::Token | Self::Over => Ok(None),
        }
    }
}
