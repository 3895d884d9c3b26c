//! Estimates what it costs the `jsonschema` crate to compile a set of definitions, beyond a fixed amount for each. The
//! cost is charged in advance, because the crate does not measure its own work.

use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The fixed cost of a definition, covering both time and memory.
pub(super) const DEFINITION_STEPS: usize = 250;

/// A definition's dependencies on other definitions, which are identified by number.
#[derive(Default)]
pub(super) struct JsonOutline {
    /// All definitions that it references.
    pub links: Vec<usize>,
    /// The definitions that it applies to the same value.
    pub applied: Vec<usize>,
    /// The number of entries in its `patternProperties`.
    pub patterns: usize,
    pub has_unevaluated: bool,
}

/// The definitions that a definition applies to the same value, directly or indirectly.
#[derive(Clone, Copy)]
struct JsonReach {
    /// The length of the longest chain of those definitions.
    chain: usize,
    /// The number of those definitions and their links, counted once per path that reaches them.
    size: usize,
}

/// Charges the estimated steps, and returns the length of the longest chain of definitions on one value.
pub(super) fn survey(outlines: &[JsonOutline], budget: &mut WorkBudget) -> Result<usize, SchemaError> {
    let reaches = reaches(outlines)?;
    let mut uses = vec![0usize; outlines.len()];
    outlines.iter().flat_map(|outline| &outline.links).for_each(|link| uses[*link] += 1);
    let links: usize = uses.iter().sum();
    // The crate looks for shared definitions that one value can reach twice, 64 definitions at a time. Each pass lists
    // the pairs of subschemas that apply to one value, and traverses both members of each pair.
    let passes = uses.iter().filter(|uses| **uses > 1).count().div_ceil(64);
    budget.spend(links.saturating_mul(passes) / 4)?;
    for (outline, reach) in outlines.iter().zip(&reaches) {
        let may_share = |number: &&usize| uses[**number] > 1 || !outlines[**number].links.is_empty();
        let others = (outline.applied.iter().filter(may_share).count() + outline.patterns).saturating_sub(1);
        budget.spend(others.saturating_mul(reach.size.min(2 * links)).saturating_mul(8 + passes) / 16)?;
        // For `unevaluated…`, the crate compiles a second traversal of everything that applies to the value.
        if outline.has_unevaluated {
            budget.spend(reach.size.saturating_mul(DEFINITION_STEPS / 8))?;
        }
    }
    Ok(reaches.iter().map(|reach| reach.chain).max().unwrap_or(0))
}

fn reaches(outlines: &[JsonOutline]) -> Result<Vec<JsonReach>, SchemaError> {
    let mut appliers = vec![Vec::new(); outlines.len()];
    for (number, outline) in outlines.iter().enumerate() {
        outline.applied.iter().for_each(|other| appliers[*other].push(number));
    }
    let mut waiting: Vec<usize> = outlines.iter().map(|outline| outline.applied.len()).collect();
    let mut ready: Vec<usize> = (0..outlines.len()).filter(|number| waiting[*number] == 0).collect();
    let mut reaches: Vec<_> = outlines.iter().map(|own| JsonReach { chain: 1, size: 1 + own.links.len() }).collect();
    while let Some(number) = ready.pop() {
        let JsonReach { chain, size } = reaches[number];
        for &applier in &appliers[number] {
            let own = reaches[applier];
            reaches[applier] = JsonReach { chain: own.chain.max(chain + 1), size: own.size.saturating_add(size) };
            waiting[applier] -= 1;
            ready.extend((waiting[applier] == 0).then_some(applier));
        }
    }
    match waiting.iter().all(|count| *count == 0) {
        true => Ok(reaches),
        false => Err(SchemaError(
            "infinite recursion: a $ref refers back to itself without passing through a property or array item".into(),
        )),
    }
}
