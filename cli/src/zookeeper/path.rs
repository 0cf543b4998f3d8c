//! The paths of znodes.

/// Checks a path on the command line. The server checks its characters.
pub fn parse(text: &str) -> Result<String, String> {
    let is_name = |name: &str| !matches!(name, "" | "." | "..");
    if text == "/" || text.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_name)) {
        return Ok(text.to_owned());
    }
    Err("a path starts with / and has no empty name, such as /services/billing".to_owned())
}

pub fn child(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Returns the ancestors of a path from the top down, without the root.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(end, _)| &path[..end])
}
