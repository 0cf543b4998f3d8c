//! Links an unoptimized `milena` at a fixed address.
//!
//! It has several hundred thousand functions, and the loader would relocate the address of each at
//! every start. The tests start it thousands of times. Optimized builds stay position-independent.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |name, value| std::env::var(name).is_ok_and(|it| it == value);
    if is("OPT_LEVEL", "0") && is("TARGET", "x86_64-unknown-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
