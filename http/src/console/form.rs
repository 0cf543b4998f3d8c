//! Console forms, which only the console's own pages may submit.

use std::sync::Arc;

use axum::Form;
use axum::body::Body;
use axum::extract::{FromRequest, Request};
use milena_broker::admission::MemoryReservation;
use milena_broker::api::Broker;
use serde::de::DeserializeOwned;

use super::ui::{MAX_FORM_BYTES, PageFailure, is_from_own_page};
use crate::context::body;
use crate::context::error::Failure;

/// The fields of a form submitted by one of the console's pages.
pub struct ConsoleForm<T>(pub T);

impl<T: DeserializeOwned> FromRequest<Arc<Broker>> for ConsoleForm<T> {
    type Rejection = PageFailure;

    async fn from_request(request: Request, broker: &Arc<Broker>) -> Result<Self, PageFailure> {
        if !is_from_own_page(request.headers()) {
            let message = "only pages of this console may send its forms; programs use the paths \
                           that GET /openapi.json lists";
            return Err(Failure::forbidden(message).into());
        }
        let (parts, content) = request.into_parts();
        let mut share = MemoryReservation::new(broker.limits.requests());
        let bytes = body::collect(content, MAX_FORM_BYTES, &mut share).await?;
        let request = Request::from_parts(parts, Body::from(bytes.freeze()));
        let Form(fields) = Form::from_request(request, broker)
            .await
            .map_err(|rejection| Failure::bad_request(rejection.body_text()))?;
        Ok(Self(fields))
    }
}
