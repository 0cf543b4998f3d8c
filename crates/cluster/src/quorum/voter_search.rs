//! The search for voters that have moved, while a member has no contact with a leader.
//!
//! The member visits every address that it knows: those that the operator gave, those of the
//! voters, and those that visited nodes reported.
//!
//! A voter counts as found only at the address that it advertises. Any other name may resolve to it
//! only temporarily, as another voter's name does until DNS catches up with a swap. A voter that
//! does not report its advertised address is accepted at any address that is not in use for another
//! node.

use std::collections::{BTreeMap, BTreeSet};

use super::voters::ReplicaKey;

/// Upper bound on the addresses that one search learns from other nodes.
const MAX_REPORTED_ADDRESSES: usize = 64;

#[derive(Clone, Debug)]
pub struct AddressVisit<A> {
    /// The voter of this cluster that listens there, with its directory; none for any other node,
    /// or if nothing responded.
    pub voter: Option<ReplicaKey>,
    /// The address that this voter advertises, if it reports one.
    pub advertised: Option<A>,
    /// The addresses that the node there has for the voters.
    pub reported: Vec<A>,
}

/// One search. `A` is an address.
#[derive(Clone, Debug)]
pub struct VoterSearch<A> {
    own: Option<A>,
    seeds: BTreeSet<A>,
    reported: BTreeSet<A>,
    visiting: BTreeSet<A>,
    /// The voter at each address as of the last visit, and whether it advertises that address.
    found: BTreeMap<A, (ReplicaKey, bool)>,
}

impl<A: Clone + Ord> VoterSearch<A> {
    /// A search by the node that advertises `own`, which starts from the addresses `seeds`.
    pub fn new(own: Option<A>, seeds: impl IntoIterator<Item = A>) -> Self {
        Self {
            own,
            seeds: seeds.into_iter().collect(),
            reported: BTreeSet::new(),
            visiting: BTreeSet::new(),
            found: BTreeMap::new(),
        }
    }

    /// The addresses to visit now: all that are known, except those with a visit in progress.
    /// `voters` has the address in use for each other voter.
    pub fn start_visits(&mut self, voters: &[(ReplicaKey, A)]) -> Vec<A> {
        let in_use = voters.iter().map(|(_, address)| address);
        let known: BTreeSet<&A> = self.seeds.iter().chain(&self.reported).chain(in_use).collect();
        self.found.retain(|address, _| known.contains(address));
        let due = known.into_iter().filter(|address| self.visiting.insert((*address).clone()));
        due.cloned().collect()
    }

    /// Records the result of a visit. Returns whether it found a voter or an address that the
    /// search did not know.
    pub fn finish_visit(&mut self, address: A, visit: AddressVisit<A>) -> bool {
        self.visiting.remove(&address);
        let mut is_progress = false;
        let is_advertised = visit.advertised.as_ref() == Some(&address);
        let is_usable =
            is_advertised || visit.advertised.is_none() && self.own.as_ref() != Some(&address);
        match visit.voter.filter(|_| is_usable).map(|voter| (voter, is_advertised)) {
            Some(found) => is_progress = self.found.insert(address, found) != Some(found),
            None => drop(self.found.remove(&address)),
        }
        for address in visit.reported {
            if self.reported.len() < MAX_REPORTED_ADDRESSES {
                is_progress |= self.reported.insert(address);
            }
        }
        is_progress
    }

    /// The voters that were found elsewhere than at the address in use, each with its new address.
    pub fn relocations(&self, voters: &[(ReplicaKey, A)]) -> Vec<(ReplicaKey, A)> {
        let is_in_use = |address: &A| voters.iter().any(|(_, in_use)| in_use == address);
        let relocation = |(key, in_use): &(ReplicaKey, A)| {
            if self.found.get(in_use).is_some_and(|(voter, _)| voter == key) {
                return None;
            }
            let (address, _) = self.found.iter().find(|(address, (voter, is_advertised))| {
                voter == key && (*is_advertised || !is_in_use(address))
            })?;
            Some((*key, address.clone()))
        };
        voters.iter().filter_map(relocation).collect()
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{NodeId, Uuid};

    use super::*;

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey { id: NodeId(id), directory_id: Uuid::from_u128(7) }
    }

    fn found(id: i32, reported: &[&'static str]) -> AddressVisit<&'static str> {
        AddressVisit { voter: Some(key(id)), advertised: None, reported: reported.to_vec() }
    }

    #[test]
    fn a_voter_is_found_through_the_report_of_a_seed() {
        let voters = [(key(1), "old1"), (key(2), "old2")];
        let mut search = VoterSearch::new(None, ["new1"]);
        assert_eq!(search.start_visits(&voters), ["new1", "old1", "old2"]);
        assert!(search.finish_visit("new1", found(1, &["new2"])));
        assert_eq!(search.relocations(&voters), [(key(1), "new1")], "a report is no proof");
        assert_eq!(search.start_visits(&voters), ["new1", "new2"], "the others are in progress");
        search.finish_visit("new2", found(2, &[]));
        assert_eq!(search.relocations(&voters), [(key(1), "new1"), (key(2), "new2")]);
    }

    #[test]
    fn an_address_that_works_is_not_replaced_by_an_alias() {
        let voters = [(key(1), "name")];
        let mut search = VoterSearch::new(None, ["alias"]);
        for address in search.start_visits(&voters) {
            search.finish_visit(address, found(1, &[]));
        }
        assert_eq!(search.relocations(&voters), []);
    }

    #[test]
    fn a_name_that_leads_to_another_voter_is_not_used_for_it() {
        let voters = [(key(1), "one"), (key(2), "two")];
        let mut search = VoterSearch::new(Some("three"), ["any", "three"]);
        search.finish_visit("any", AddressVisit { advertised: Some("one"), ..found(1, &[]) });
        search.finish_visit("one", found(2, &[]));
        search.finish_visit("three", found(2, &[]));
        assert_eq!(search.relocations(&voters), []);
    }

    #[test]
    fn voters_that_advertise_each_others_old_addresses_are_relocated() {
        let voters = [(key(1), "a"), (key(2), "b")];
        let mut search = VoterSearch::new(None, []);
        search.finish_visit("b", AddressVisit { advertised: Some("b"), ..found(1, &[]) });
        assert_eq!(search.relocations(&voters), [(key(1), "b")]);
    }
}
