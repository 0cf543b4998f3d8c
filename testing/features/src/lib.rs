//! Turns on the features that the tests add to the product's dependencies.
//!
//! This package is a default member of the workspace, so `cargo run` selects them too, and
//! `cargo test --workspace` reuses its build. `cargo xtask tidy` names a feature that is missing.
//! `cargo install`, the packages and users of the libraries do not get these features.
