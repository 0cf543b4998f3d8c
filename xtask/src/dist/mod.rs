//! Builds the packages that users install.
//!
//! `cargo xtask dist` writes a tarball, a Debian package and an OCI image with the same binary to
//! `target/dist`, and the Helm chart, a bill of materials and their checksums. The same commit and
//! tools give the same bytes. `--train` first records a new profile for the optimizer. `--try` also
//! installs each package into a clean root and runs it there; `--try-source` does so with the
//! sources.

mod base;
mod bill_of_materials;
mod chart;
pub mod command;
mod compiler;
mod components;
mod debian;
mod documents;
mod failure;
mod image;
mod image_packages;
mod product;
mod profile;
mod tarball;
mod toolchain;
mod training;
pub mod tree;
mod trial;
