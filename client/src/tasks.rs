//! Spawns tasks without a copy of tokio's task code for each type of future.

use std::pin::Pin;

use tokio::task::{JoinHandle, JoinSet};

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub(crate) fn spawn<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(Box::pin(future) as Boxed<T>)
}

pub(crate) trait SpawnBoxed<T> {
    fn spawn_boxed(&mut self, future: impl Future<Output = T> + Send + 'static);
}

impl<T: Send + 'static> SpawnBoxed<T> for JoinSet<T> {
    fn spawn_boxed(&mut self, future: impl Future<Output = T> + Send + 'static) {
        self.spawn(Box::pin(future) as Boxed<T>);
    }
}
