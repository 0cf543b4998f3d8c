//! Builds the packages that users install.
//!
//! `cargo xtask dist` writes a tarball, a Debian package, an OCI image, a wheel and an npm package
//! with the same binary to `target/dist`, and the Helm chart, a bill of materials and their
//! checksums. The same commit and tools give the same bytes. The packages of another architecture
//! (`--arch`) are in a subdirectory, and several architectures also get one image for all.
//!
//! `--train` first records a new profile for the optimizer. `--try` also installs each package into
//! a clean root and runs it there; `--try-source` does so with the sources.

mod architecture;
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
mod npm;
mod product;
mod profile;
mod tarball;
mod toolchain;
mod training;
pub mod tree;
mod trial;
mod wheel;
