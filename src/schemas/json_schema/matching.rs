//! Bipartite matching between two combinations: checks whether each member of the smaller one has its own compatible
//! partner in the larger one.
//!
//! A pair is compared only when needed. Identically written members are tried first, and then unmatched ones in order,
//! so typical changes take about one comparison per member.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::comparison::JsonComparison;
use super::nodes::JsonNodeId;
use crate::terms::SchemaError;

/// A bipartite matching between the positions in `few` and those in `many`.
struct JsonMatching<'a, 'c> {
    comparison: &'c mut JsonComparison<'a>,
    few: &'c [JsonNodeId],
    many: &'c [JsonNodeId],
    is_writer_few: bool,
    /// For each position in `many`, the position in `few` that it is matched to.
    owners: Vec<Option<usize>>,
    free: BTreeSet<usize>,
}

pub(super) fn has_full_matching(
    comparison: &mut JsonComparison<'_>,
    old: &[JsonNodeId],
    new: &[JsonNodeId],
) -> Result<bool, SchemaError> {
    comparison.budget.spend(old.len() + new.len())?;
    let is_writer_few = old.len() <= new.len();
    let (few, many) = if is_writer_few { (old, new) } else { (new, old) };
    let owners = vec![None; many.len()];
    let free = (0..many.len()).collect();
    let mut matching = JsonMatching { comparison, few, many, is_writer_few, owners, free };
    let mut twins: HashMap<_, _> = many.iter().enumerate().map(|(at, member)| (member.fingerprint, at)).collect();
    let mut left_over = Vec::new();
    for (one, member) in few.iter().enumerate() {
        match twins.remove(&member.fingerprint) {
            Some(twin) if matching.fits(one, twin)? => matching.assign(twin, one),
            _ => left_over.push(one),
        }
    }
    for one in left_over {
        if !matching.find_augmenting_path(one)? {
            return Ok(false);
        }
    }
    Ok(true)
}

impl JsonMatching<'_, '_> {
    /// Searches breadth-first for an augmenting path: a chain of members that can each give up their partner to the
    /// previous one.
    fn find_augmenting_path(&mut self, first: usize) -> Result<bool, SchemaError> {
        // For each queued member except the first: its partner, and the member that would take that partner.
        let mut claims: HashMap<usize, (usize, usize)> = HashMap::new();
        let mut queue = VecDeque::from([first]);
        while let Some(mut one) = queue.pop_front() {
            if let Some(partner) = self.free_partner(one)? {
                self.assign(partner, one);
                while let Some(&(left, taker)) = claims.get(&one) {
                    self.assign(left, taker);
                    one = taker;
                }
                return Ok(true);
            }
            self.comparison.budget.spend(self.many.len() / 2)?;
            for partner in 0..self.many.len() {
                let Some(owner) = self.owners[partner].filter(|owner| !claims.contains_key(owner)) else { continue };
                if self.fits(one, partner)? {
                    claims.insert(owner, (partner, one));
                    queue.push_back(owner);
                }
            }
        }
        Ok(false)
    }

    fn free_partner(&mut self, one: usize) -> Result<Option<usize>, SchemaError> {
        let mut from = 0;
        while let Some(&partner) = self.free.range(from..).next() {
            if self.fits(one, partner)? {
                return Ok(Some(partner));
            }
            from = partner + 1;
        }
        Ok(None)
    }

    fn assign(&mut self, partner: usize, one: usize) {
        self.owners[partner] = Some(one);
        self.free.remove(&partner);
    }

    fn fits(&mut self, one: usize, partner: usize) -> Result<bool, SchemaError> {
        let one = self.few[one];
        let partner = self.many[partner];
        if self.is_writer_few { self.comparison.fits(one, partner) } else { self.comparison.fits(partner, one) }
    }
}
