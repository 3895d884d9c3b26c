//! The provenance of a node's metadata log, which it sends with every message, and what happens when two nodes differ.
//!
//! Invariants: nodes with different histories exchange no entries, votes or images, except that a node without a log
//! follows its history through a recovery. A working quorum is stopped only by one of its own voters that was
//! recovered, or by a controller that already had a log when the quorum was bootstrapped without it. Pure.

use std::collections::BTreeSet;

use ottla_image::history::History;

/// The state of one node's metadata log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Provenance {
    pub node: i32,
    /// `None` until the node has seen a committed record.
    pub history: Option<History>,
    /// The node has applied entries of its own log; otherwise it has only pulled images.
    pub has_log: bool,
    /// The node knows that its cluster has been bootstrapped, even if it has none of the log.
    pub is_founded: bool,
}

impl Provenance {
    /// True if the two nodes must not work together.
    pub fn conflicts_with(&self, other: &Provenance) -> bool {
        let (Some(own), Some(theirs)) = (&self.history, &other.history) else { return false };
        let follows = |node: &Provenance, from: &History, to: &History| !node.has_log && to.is_recovered_from(from);
        own != theirs && !follows(self, own, theirs) && !follows(other, theirs, own)
    }
}

/// An exchange with a node whose provenance conflicts with this node's.
pub struct ProvenanceConflict<'a> {
    pub own: &'a History,
    pub other: &'a Provenance,
    /// True if the other node responded at an address that this node has for its quorum. A request, by contrast, may
    /// come from any copy of a node.
    pub has_responded: bool,
    /// The node ids of the voters; none if this node has not learnt them yet.
    pub voters: BTreeSet<i32>,
    /// The other node has voted, or registered as a broker, in this node's history.
    pub has_participated: bool,
}

/// Why a node must stop serving.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exclusion {
    /// The other node was recovered, so this node's log belongs to the abandoned history.
    Superseded,
    /// This node's history was bootstrapped while the other voter, which has an older log, was unavailable.
    FoundedInError,
}

impl ProvenanceConflict<'_> {
    /// Returns the exclusion if this exchange alone excludes this node permanently.
    pub fn exclusion(&self) -> Option<Exclusion> {
        let own = self.own;
        let theirs = self.other.history.as_ref()?;
        if theirs.is_recovered_from(own) {
            return self.has_responded.then_some(Exclusion::Superseded);
        }
        let was_absent = own.is_partial && own.recoveries.is_empty() && !self.has_participated;
        // The clocks of new machines may be wrong, and a bootstrap that reached every voter cannot have been a mistake.
        let is_whole = !theirs.is_partial && theirs.recoveries.is_empty();
        let is_older = theirs.id != own.id && (is_whole || theirs.founded_ms < own.founded_ms);
        (was_absent && is_older && self.other.has_log).then_some(Exclusion::FoundedInError)
    }

    /// True if the other node is lost to this node's quorum. A voter from before a recovery is not: it stops itself.
    pub fn loses_voter(&self) -> bool {
        let related = |theirs: &History| self.own.is_recovered_from(theirs) || theirs.is_recovered_from(self.own);
        let is_voter = if self.voters.is_empty() { self.has_responded } else { self.voters.contains(&self.other.node) };
        // `ottla recover` was run on two nodes, and each would wait for the other to rejoin.
        let is_rival = self.has_responded && self.voters.len() == 1 && self.own.awaits_voters();
        let is_rival = is_rival && self.other.history.as_ref().is_some_and(|theirs| theirs.id == self.own.id);
        (is_voter || is_rival) && !self.other.history.as_ref().is_some_and(related)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_base::ids::KafkaUuid;

    fn history(founded_ms: i64, is_partial: bool, recoveries: &[u128]) -> History {
        let recoveries = recoveries.iter().copied().map(KafkaUuid).collect();
        History { id: KafkaUuid(founded_ms as u128), founded_ms, is_partial, recoveries }
    }

    fn voter(history: &History) -> Provenance {
        Provenance { node: 3, history: Some(history.clone()), has_log: true, is_founded: true }
    }

    fn meeting<'a>(own: &'a History, other: &'a Provenance) -> ProvenanceConflict<'a> {
        ProvenanceConflict { own, other, has_responded: true, voters: [1, 2, 3].into(), has_participated: false }
    }

    #[test]
    fn only_a_node_without_a_log_follows_a_recovery() {
        let old = history(1, false, &[]);
        let recovered = history(1, false, &[7]);
        let foreign = history(2, false, &[]);
        let observer = |history| Provenance { has_log: false, ..voter(history) };
        let conflict = |one: &Provenance, other: &Provenance| {
            assert_eq!(one.conflicts_with(other), other.conflicts_with(one));
            one.conflicts_with(other)
        };
        assert!(!conflict(&voter(&old), &voter(&old)));
        assert!(!conflict(&voter(&old), &Provenance::default()));
        assert!(!conflict(&observer(&old), &voter(&recovered)));
        assert!(conflict(&voter(&old), &voter(&recovered)));
        assert!(conflict(&observer(&recovered), &voter(&old)));
        assert!(conflict(&observer(&old), &voter(&foreign)));
    }

    #[test]
    fn a_recovered_copy_ends_no_quorum_by_calling_it() {
        let old = history(1, false, &[]);
        let recovered = history(1, false, &[7]);
        let copy = voter(&recovered);
        assert_eq!(meeting(&old, &copy).exclusion(), Some(Exclusion::Superseded));
        let called = ProvenanceConflict { has_responded: false, ..meeting(&old, &copy) };
        assert_eq!((called.exclusion(), called.loses_voter()), (None, false));
        let returned = voter(&old);
        let seen = meeting(&recovered, &returned);
        assert_eq!((seen.exclusion(), seen.loses_voter()), (None, false));
    }

    #[test]
    fn of_two_recovered_nodes_the_one_that_asks_gives_way() {
        let own = history(1, false, &[7]);
        let rival = voter(&history(1, false, &[8]));
        let old = voter(&history(1, false, &[]));
        let only_voter = |other| ProvenanceConflict { voters: [1].into(), ..meeting(&own, other) };
        assert!(only_voter(&rival).loses_voter());
        assert!(!ProvenanceConflict { has_responded: false, ..only_voter(&rival) }.loses_voter());
        assert!(!only_voter(&old).loses_voter());
    }

    #[test]
    fn a_founding_yields_only_to_an_absent_voter_with_an_older_log() {
        let older = voter(&history(1, false, &[]));
        let partial = history(2, true, &[]);
        assert_eq!(meeting(&partial, &older).exclusion(), Some(Exclusion::FoundedInError));
        assert_eq!(ProvenanceConflict { has_participated: true, ..meeting(&partial, &older) }.exclusion(), None);
        assert_eq!(meeting(&partial, &Provenance { has_log: false, ..older.clone() }).exclusion(), None);
        assert_eq!(meeting(&partial, &voter(&history(3, true, &[]))).exclusion(), None);
        let by_a_wrong_clock = voter(&history(3, false, &[]));
        assert_eq!(meeting(&partial, &by_a_wrong_clock).exclusion(), Some(Exclusion::FoundedInError));
        for own in [history(2, false, &[]), history(2, true, &[7])] {
            let met = meeting(&own, &older);
            assert_eq!((met.exclusion(), met.loses_voter()), (None, true));
        }
    }
}
