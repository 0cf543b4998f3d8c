//! The addresses to which a node that has moved does not connect.
//!
//! A node that starts at another address than its metadata has may be a copy, and the other
//! addresses in its metadata may be those of the running originals. If the operator gives it none
//! of these, they count as replaced. Otherwise it first looks for its original.

use std::collections::BTreeSet;

/// The addresses that a node must not connect to, each as `HOST:PORT`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AddressBar {
    #[default]
    None,
    /// The node has moved, and has not ruled out that its original runs.
    All,
    /// The addresses that the operator has replaced; not empty.
    Replaced(BTreeSet<String>),
}

impl AddressBar {
    pub fn of(replaced: BTreeSet<String>) -> Self {
        if replaced.is_empty() { Self::None } else { Self::Replaced(replaced) }
    }

    pub fn covers(&self, address: &str) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::Replaced(replaced) => replaced.contains(address),
        }
    }

    /// Allows a replaced address again, because a node there has contacted this node's cluster.
    pub fn release(&mut self, address: &str) {
        if let Self::Replaced(replaced) = self
            && replaced.remove(address)
            && replaced.is_empty()
        {
            *self = Self::None;
        }
    }
}

/// Returns the addresses that the operator has replaced: all that are `recorded` in the metadata,
/// if the `given` addresses of other nodes include none of them.
pub fn replaced_addresses(recorded: BTreeSet<String>, given: &[String]) -> BTreeSet<String> {
    let is_replaced = !given.is_empty() && !given.iter().any(|it| recorded.contains(it));
    if is_replaced { recorded } else { BTreeSet::new() }
}

/// What a node at an address that the operator gave reports about the quorum.
#[derive(Clone, Debug, Default)]
pub struct SeedReport {
    /// The voters' addresses. A voter that has moved lists itself at its new one.
    pub voters: Vec<String>,
    /// The address of a running leader that has committed its whole log, and so its own address.
    pub leader: Option<String>,
}

impl SeedReport {
    /// Whether the address is only another name for the cluster at the `replaced` addresses.
    pub fn leads_to(&self, replaced: &BTreeSet<String>) -> bool {
        let is_replaced = |address: &String| replaced.contains(address);
        self.leader.as_ref().is_some_and(is_replaced)
            || !self.voters.is_empty() && self.voters.iter().all(is_replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses<C: FromIterator<String>>(text: &str) -> C {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn addresses_are_replaced_only_if_the_operator_names_none_of_them() {
        let replaced = |given| replaced_addresses(addresses("a b c"), &addresses::<Vec<_>>(given));
        assert_eq!(replaced("x y"), addresses::<BTreeSet<_>>("a b c"));
        assert!(replaced("x b").is_empty());
        assert!(replaced("").is_empty());
    }

    #[test]
    fn a_bar_ends_address_by_address() {
        let mut bar = AddressBar::of(addresses("a b"));
        bar.release("a");
        assert!(!bar.covers("a") && bar.covers("b") && !bar.covers("x"));
        bar.release("b");
        assert_eq!(bar, AddressBar::None);
        let mut bar = AddressBar::All;
        bar.release("a");
        assert!(bar.covers("a"), "the original may still run");
    }

    #[test]
    fn another_copy_does_not_lead_to_the_originals() {
        let leads = |voters, leader: Option<&str>| {
            SeedReport { voters: addresses(voters), leader: leader.map(str::to_owned) }
                .leads_to(&addresses("a b c"))
        };
        assert!(!leads("", None));
        assert!(!leads("a y c", None), "a copy that has just started");
        assert!(!leads("a y c", Some("y")));
        assert!(leads("a b c", None), "an original under another name");
        assert!(leads("a y c", Some("a")), "a node that has moved within the original cluster");
    }
}
