//! The id of a cluster that is made of copies of another one's nodes.

use milena_protocol::ids::Uuid;

/// The bytes that a fork keeps of its original's id.
const KEPT_BYTES: usize = 6;

/// Returns the id of the fork whose name has the hash `name`. The copies derive it separately, and
/// a copy that is forked twice with one name keeps its id.
pub fn fork_id(cluster_id: &str, name: Uuid) -> Uuid {
    let mut id = name;
    let original = Uuid::parse(cluster_id).unwrap_or(name);
    for (byte, kept) in id.0.iter_mut().zip(original.0).take(KEPT_BYTES) {
        *byte = kept;
    }
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fork_has_its_own_id_which_a_repetition_keeps() {
        let (name, other_name) = (Uuid([7; 16]), Uuid([8; 16]));
        let (original, other) = (Uuid([1; 16]).to_string(), Uuid([2; 16]).to_string());
        for cluster_id in [original.as_str(), "production"] {
            let fork = fork_id(cluster_id, name);
            assert_ne!(fork.to_string(), cluster_id);
            assert_eq!(fork_id(&fork.to_string(), name), fork);
            assert_ne!(fork_id(cluster_id, other_name), fork);
            assert_ne!(fork_id(&other, name), fork);
        }
    }
}
