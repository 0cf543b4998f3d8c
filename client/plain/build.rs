//! Leaves TLS and HTTP out of the client's sources.

fn main() {
    println!("cargo::rustc-cfg=plain");
    println!("cargo::rerun-if-changed=build.rs");
}
