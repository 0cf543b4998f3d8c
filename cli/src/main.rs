//! The `milena` binary. Its code is in the library, which Cargo can compile beside `broker`.

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    milena::main()
}
