//! The processor architectures of the packages, and their names in each kind of package.

use std::path::Path;
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::program::ExternalProgram;

/// An architecture for which packages can be built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Architecture {
    /// As in `uname -m`, Rust targets and wheels.
    pub name: &'static str,
    /// As in Debian packages and images.
    pub debian: &'static str,
    pub npm: &'static str,
    pub conda: &'static str,
    /// The directory and the name of the dynamic loader.
    pub loader: [&'static str; 2],
    /// `e_machine` in an ELF header.
    elf_machine: u16,
}

pub const ALL: [Architecture; 2] = [
    Architecture {
        name: "x86_64",
        debian: "amd64",
        npm: "x64",
        conda: "linux-64",
        loader: ["lib64", "ld-linux-x86-64.so.2"],
        elf_machine: 62,
    },
    Architecture {
        name: "aarch64",
        debian: "arm64",
        npm: "arm64",
        conda: "linux-aarch64",
        loader: ["lib", "ld-linux-aarch64.so.1"],
        elf_machine: 183,
    },
];

impl Architecture {
    /// Returns the architecture of this machine, or an error if it has no packages.
    pub fn native() -> TaskResult<Self> {
        Self::named(std::env::consts::ARCH)
    }

    /// Finds an architecture by any of its usual names.
    pub fn named(name: &str) -> TaskResult<Self> {
        let found = ALL.into_iter().find(|it| [it.name, it.debian, it.npm].contains(&name));
        found.ok_or_else(|| TaskError::new(format!("no packages for {name}: use amd64 or arm64")))
    }

    /// Reads the architecture from the contents of a binary.
    pub fn of_binary(binary: &[u8]) -> TaskResult<Self> {
        let machine = binary.get(18..20).filter(|_| binary.starts_with(b"\x7fELF"));
        let found = ALL.into_iter().find(|it| machine == Some(&it.elf_machine.to_le_bytes()));
        found.ok_or_else(|| TaskError::new("not a Linux program for amd64 or arm64"))
    }

    pub fn is_native(self) -> bool {
        self.name == std::env::consts::ARCH
    }

    pub fn rust_target(self) -> String {
        format!("{}-unknown-linux-gnu", self.name)
    }

    /// Returns the program of `qemu-user` for this architecture.
    pub fn emulator(self) -> String {
        format!("qemu-{}-static", self.name)
    }

    /// Prepares a program of this architecture. An emulated one loads its libraries from `root`.
    pub fn program(self, path: &Path, root: &Path, timeout: Duration) -> ExternalProgram {
        if self.is_native() {
            return ExternalProgram::new(path, timeout);
        }
        ExternalProgram::new(self.emulator(), timeout).arg("-L").arg(root).arg(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_names_its_architecture() {
        let binary = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        assert!(Architecture::of_binary(&binary).unwrap().is_native());
    }

    #[test]
    fn a_script_has_no_architecture() {
        assert!(Architecture::of_binary(b"#!/bin/sh\nexec milena \"$@\"\n").is_err());
    }
}
