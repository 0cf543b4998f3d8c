//! Requests that the active controller decides: decoding, decision and response.

#[cfg(test)]
mod tests;

use milena_protocol::api::Request;
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;

use crate::controller::{BrokerSessions, Controller, ControllerDecision, ControllerError};
use crate::time::ClockReading;

/// An API that the active controller serves, in all versions. The driver has checked authorization
/// and the cluster id.
pub trait ControllerApi: Request {
    type Reply;

    fn decide_result(
        &self,
        now: ClockReading,
        controller: &Controller,
        sessions: &mut BrokerSessions,
    ) -> ControllerDecision<Result<Self::Reply, ControllerError>>;

    fn to_response(&self, response: Self::Reply) -> Self::Response;

    fn error_response(rejected: ControllerError) -> Self::Response;

    /// The records that follow from a request, and the response to send once they are committed.
    fn decide(
        &self,
        now: ClockReading,
        controller: &Controller,
        sessions: &mut BrokerSessions,
    ) -> ControllerDecision<Self::Response> {
        let ControllerDecision { records, response } =
            self.decide_result(now, controller, sessions);
        let response = match response {
            Ok(response) => self.to_response(response),
            Err(error) => Self::error_response(error),
        };
        ControllerDecision { records, response }
    }

    fn reject(&self, code: ErrorCode) -> Self::Response {
        Self::fail(code)
    }

    /// The response when the controller could not decide, with the driver's reason.
    fn fail(code: ErrorCode) -> Self::Response {
        Self::error_response(ControllerError::new(code, ""))
    }
}

pub(super) fn outcome<T>(result: &Result<T, ControllerError>) -> (ErrorCode, Option<Text>) {
    match result {
        Ok(_) => (ErrorCode::NONE, None),
        Err(error) => (error.code, sentence(error)),
    }
}

/// Returns the human-readable message of an error, if it has one.
pub(super) fn sentence(rejected: &ControllerError) -> Option<Text> {
    (!rejected.message.is_empty()).then(|| rejected.message.as_str().into())
}

/// Returns `response`, or the response's error code if it has one.
pub(super) fn checked<T>(code: ErrorCode, response: T) -> Result<T, ErrorCode> {
    if code.is_none() { Ok(response) } else { Err(code) }
}
