//! Hides types from generic code on cold paths.
//!
//! Tasks and channels are compiled anew for every type that they handle. Where one more
//! allocation does not matter, all types share one copy.

use std::any::Any;

/// A value of a type that its receiver knows.
pub struct Erased(Box<dyn Any + Send>);

impl Erased {
    pub fn new<T: Send + 'static>(value: T) -> Self {
        Self(Box::new(value))
    }

    /// Returns the value. Panics if it was created from another type.
    pub fn into_inner<T: 'static>(self) -> T {
        *self.0.downcast().expect("a result has the type that its receiver expects")
    }
}
