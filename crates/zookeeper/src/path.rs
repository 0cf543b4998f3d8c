//! The syntax of node paths.

pub const MAX_PATH_BYTES: usize = 4096;

/// Returns whether ZooKeeper accepts this path, and it is within [`MAX_PATH_BYTES`].
pub fn is_valid(path: &str) -> bool {
    let is_forbidden = |character: char| {
        matches!(character, '\0'..='\x1f' | '\x7f'..='\u{9f}' | '\u{e000}'..='\u{f8ff}')
            || character >= '\u{fff0}'
    };
    let has_valid_names = |names: &str| names.split('/').all(|it| !matches!(it, "" | "." | ".."));
    path == "/"
        || path.len() <= MAX_PATH_BYTES
            && path.strip_prefix('/').is_some_and(has_valid_names)
            && !path.contains(is_forbidden)
}

/// Returns what precedes the last slash, or `/` if nothing does. `None` without a slash.
pub(crate) fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| if parent.is_empty() { "/" } else { parent })
}

/// Returns the proper ancestors of a valid path, nearest first.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| parent(path).filter(|_| *path != "/")).skip(1)
}

/// Returns the number of names in a valid path.
pub(crate) fn depth(path: &str) -> usize {
    if path == "/" { 0 } else { path.bytes().filter(|byte| *byte == b'/').count() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_follow_zookeepers_rules() {
        for path in ["/", "/a", "/a/.b", "/a/b..", "/ü"] {
            assert!(is_valid(path), "{path}");
        }
        let long = "/a".repeat(MAX_PATH_BYTES);
        for path in ["", "a", "/a/", "//a", "/a/./b", "/..", "/a\0", "/\u{85}", "/😀", &long] {
            assert!(!is_valid(path), "{path}");
        }
        assert_eq!(ancestors("/a/b").collect::<Vec<_>>(), ["/a", "/"]);
    }
}
