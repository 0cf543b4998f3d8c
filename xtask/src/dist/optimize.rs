//! `cargo xtask optimize`: builds a binary for benchmarks. It is optimized like that of the
//! packages, but linked with the libraries of this machine.

use std::fs;
use std::path::Path;

use milena_programs::check::{TaskError, TaskResult};

use super::compiler::Compiler;
use super::failure::cannot;

const USAGE: &str = "usage: cargo xtask optimize [--profile FILE]";

/// Writes `target/optimized/milena`.
pub fn command(root: &Path, arguments: &[String]) -> TaskResult {
    let out = root.join("target/optimized");
    let failed = || cannot("write to", &out);
    fs::create_dir_all(&out).map_err(failed())?;
    let built = match arguments {
        [] => Compiler::for_host(root)?.train_and_optimize(&out)?,
        [flag, file] if flag == "--profile" => Compiler::for_host(root)?.optimize(file.as_ref())?,
        _ => return Err(TaskError::new(USAGE)),
    };
    let binary = out.join("milena");
    fs::copy(built, &binary).map_err(failed())?;
    println!("{}", binary.display());
    Ok(())
}
