//! The stages of the current task's request. Potentially slow operations record their time here. If
//! the request has no span, this costs one task-local lookup.

use std::future::Future;
use std::time::Instant;

use super::otlp::span::OpenSpan;
use super::otlp::trace_parent::SpanId;

tokio::task_local! {
    static SPAN: OpenSpan;
}

/// A stage, which ends when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct StageTimer(Option<(OpenSpan, &'static str, Instant)>);

/// Begins a stage of the current request.
pub fn begin(name: &'static str) -> StageTimer {
    StageTimer(SPAN.try_with(|span| (span.clone(), name, Instant::now())).ok())
}

/// Adds a completed stage to the current request.
pub fn add(name: &'static str, began_at: Instant, ended_at: Instant) {
    let _ = SPAN.try_with(|span| span.add_stage(name, began_at, ended_at));
}

/// Whether the current request has a span.
pub fn is_recorded() -> bool {
    SPAN.try_with(|_| ()).is_ok()
}

/// The span of the current request, if it has one.
pub fn span_id() -> Option<SpanId> {
    SPAN.try_with(OpenSpan::id).ok()
}

/// Notes that the current request has failed, by the name of the error.
pub fn fail(error: impl FnOnce() -> String) {
    let _ = SPAN.try_with(|span| span.fail(&error()));
}

/// Runs a part of a request that does not wait.
pub fn run<T>(span: Option<&OpenSpan>, part: impl FnOnce() -> T) -> T {
    match span {
        Some(span) => SPAN.sync_scope(span.clone(), part),
        None => part(),
    }
}

/// Runs work with a span, which lasts at least as long.
pub async fn drive<F: Future>(span: Option<OpenSpan>, work: F) -> F::Output {
    match span {
        Some(span) => SPAN.scope(span, work).await,
        None => work.await,
    }
}

/// Makes work for another task a part of the current request.
pub fn carry<F: Future>(work: F) -> impl Future<Output = F::Output> {
    drive(SPAN.try_with(Clone::clone).ok(), work)
}

impl Drop for StageTimer {
    fn drop(&mut self) {
        if let Some((span, name, began_at)) = self.0.take() {
            span.add_stage(name, began_at, Instant::now());
        }
    }
}
