//! SaslHandshake (17) and SaslAuthenticate (36) from clients that need not authenticate: on a
//! listener without SASL, or in a session that never expires. `network::authentication` handles the
//! others.

use milena_protocol::api::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use milena_protocol::api::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use milena_protocol::error_code::ErrorCode;
use milena_runtime::request::RequestContext;

use crate::broker::Broker;

pub fn reject_handshake(
    _: &Broker,
    _: &RequestContext,
    _: SaslHandshakeRequest,
) -> SaslHandshakeResponse {
    SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, ..Default::default() }
}

pub fn reject_authenticate(
    _: &Broker,
    _: &RequestContext,
    _: SaslAuthenticateRequest,
) -> SaslAuthenticateResponse {
    SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE,
        error_message: Some("this connection is already authenticated or does not use SASL".into()),
        ..Default::default()
    }
}
