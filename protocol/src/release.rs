//! The release that this crate belongs to.

/// The version of the binary and the packages, which nodes and clients report. The library crates
/// have version numbers of their own.
pub const VERSION: &str = crate::release_version!();

/// [`VERSION`] as a literal, for `concat!`.
#[doc(hidden)]
#[macro_export]
macro_rules! release_version {
    () => {
        "0.7.0"
    };
}
