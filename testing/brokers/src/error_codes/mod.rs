//! Checks that nodes send clients only the error codes that they handle.

mod handled;
mod scan;

pub use handled::{assert_handled, is_handled, validate_table};
