//! Spawns tasks.

use std::pin::Pin;

use tokio::task::JoinHandle;

/// Spawns a task on the current runtime.
///
/// `tokio::spawn` is compiled anew, with its task machinery, for every type of future. Boxing the
/// future costs one allocation per task and leaves one copy per output type.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let future: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(future);
    tokio::spawn(future)
}
