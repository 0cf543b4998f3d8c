//! The stages of the current task's request. Potentially slow operations record their time here. If
//! the request has no span, this costs one task-local lookup.

use std::future::Future;
use std::time::Instant;

use super::span::OpenSpan;
use super::trace_parent::SpanId;

tokio::task_local! {
    static SPAN: OpenSpan;
}

/// A stage, which ends when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct StageTimer {
    _open: Option<Box<OpenStage>>,
}

#[derive(Debug)]
struct OpenStage {
    span: OpenSpan,
    name: &'static str,
    began_at: Instant,
}

/// Begins a stage of the current request.
#[inline]
pub fn begin(name: &'static str) -> StageTimer {
    StageTimer { _open: SPAN.try_with(|span| OpenStage::begin(span, name)).ok() }
}

/// Adds a completed stage to the current request.
pub fn add(name: &'static str, began_at: Instant, ended_at: Instant) {
    let _ = SPAN.try_with(|span| span.add_stage(name, began_at, ended_at));
}

/// Whether the current request has a span.
#[inline]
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
#[inline]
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

impl OpenStage {
    #[cold]
    fn begin(span: &OpenSpan, name: &'static str) -> Box<Self> {
        Box::new(Self { span: span.clone(), name, began_at: Instant::now() })
    }
}

impl Drop for OpenStage {
    fn drop(&mut self) {
        self.span.add_stage(self.name, self.began_at, Instant::now());
    }
}
