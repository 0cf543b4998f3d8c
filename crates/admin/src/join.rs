//! Awaits several requests at once.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::MaybeDone;

/// Runs futures concurrently, and returns their outputs in the same order.
///
/// Each wake-up polls all unfinished futures, so pass one per broker or a bounded batch. The
/// function of `futures_util` avoids that with a scheduler that is compiled anew for every caller.
pub fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> JoinAll<F> {
    let mut pending = Vec::new();
    for future in futures {
        pending.push(Box::pin(MaybeDone::Future(future)));
    }
    JoinAll(pending)
}

#[must_use]
pub struct JoinAll<F: Future>(Vec<Pin<Box<MaybeDone<F>>>>);

impl<F: Future> Future for JoinAll<F> {
    type Output = Vec<F::Output>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut is_pending = false;
        for future in &mut self.0 {
            is_pending |= future.as_mut().poll(context).is_pending();
        }
        if is_pending {
            return Poll::Pending;
        }
        let mut outputs = Vec::with_capacity(self.0.len());
        for future in &mut self.0 {
            outputs.push(future.as_mut().take_output().expect("every future is done"));
        }
        Poll::Ready(outputs)
    }
}
