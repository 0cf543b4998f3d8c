//! Builds the packages that users install.
//!
//! `cargo xtask dist` writes a tarball, a Debian package and an OCI image to `target/dist`, all
//! with the same static binary. `--train` records a profile and optimizes the binary with it, and
//! `--profile` uses an earlier one. The same commit and profile give the same bytes. `--try` also
//! installs each package into a clean root and runs it there.

mod base;
pub mod command;
mod compiler;
mod debian;
mod documents;
mod failure;
mod image;
mod notices;
pub mod optimize;
mod product;
mod tarball;
mod training;
pub mod tree;
mod trial;
