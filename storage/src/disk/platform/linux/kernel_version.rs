//! The version of the running kernel.

/// Returns whether the kernel is at least this version, or true if its release cannot be parsed.
pub(crate) fn is_at_least(version: (u32, u32)) -> bool {
    is_since(&rustix::system::uname().release().to_string_lossy(), version)
}

fn is_since(release: &str, version: (u32, u32)) -> bool {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= version,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Old kernels do not report lost pages, which would then count as durable.
    #[test]
    fn kernel_versions_are_compared() {
        for (release, expected) in [
            ("4.18.0-553.el8_10.x86_64", false),
            ("5.4.0-150-generic", false),
            ("5.8.0", true),
            ("5.10.0-28-amd64", true),
            ("6.1", true),
            ("custom", true),
        ] {
            assert_eq!(is_since(release, (5, 8)), expected, "{release}");
        }
    }
}
