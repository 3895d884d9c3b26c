//! What the crate `jsonschema` would take to compile a set of definitions, beyond a fixed amount for each. It is paid
//! beforehand, because the crate counts nothing.

use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The fixed amount, for time and for memory.
pub(super) const DEFINITION_STEPS: usize = 250;

/// How a definition depends on others, which are named by their numbers.
#[derive(Default)]
pub(super) struct JsonOutline {
    /// All that it refers to.
    pub links: Vec<usize>,
    /// Those that it applies to the same value.
    pub applied: Vec<usize>,
    /// The size of its `patternProperties`.
    pub patterns: usize,
    pub has_unevaluated: bool,
}

/// What a definition applies to the same value, directly or not.
#[derive(Clone, Copy)]
struct JsonReach {
    /// The longest chain of them.
    chain: usize,
    /// They and their links, counted once for each way to them.
    size: usize,
}

/// Spends the steps, and returns the longest chain of definitions on one value.
pub(super) fn survey(outlines: &[JsonOutline], budget: &mut WorkBudget) -> Result<usize, SchemaError> {
    let reaches = reaches(outlines)?;
    let mut uses = vec![0usize; outlines.len()];
    outlines.iter().flat_map(|outline| &outline.links).for_each(|link| uses[*link] += 1);
    let links: usize = uses.iter().sum();
    // The crate looks for shared definitions that one value can reach twice, for 64 of them at a time. Each time it
    // lists the pairs of subschemas that apply to one value, and walks through both of a pair.
    let passes = uses.iter().filter(|uses| **uses > 1).count().div_ceil(64);
    budget.spend(links.saturating_mul(passes) / 4)?;
    for (outline, reach) in outlines.iter().zip(&reaches) {
        let may_share = |number: &&usize| uses[**number] > 1 || !outlines[**number].links.is_empty();
        let others = (outline.applied.iter().filter(may_share).count() + outline.patterns).saturating_sub(1);
        budget.spend(others.saturating_mul(reach.size.min(2 * links)).saturating_mul(8 + passes) / 16)?;
        // For `unevaluated…` it compiles a second walk through all that applies to the value.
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
