//! Compares two schema graphs in two passes. The first only decides whether each pair of nodes is compatible, and stops
//! at a pair's first incompatibility. The second revisits the incompatible pairs to report the reasons.
//!
//! Invariants: a pair that is still being compared is assumed to be compatible. Results that relied on that assumption
//! are kept only if it turns out to be true. A pair that is incompatible under such assumptions is incompatible under
//! any, so that result is final.

use std::collections::{HashMap, HashSet};

use super::findings::{LENIENT_CHANGES, clipped, finding};
use super::nodes::{JsonGraph, JsonNode, JsonNodeId};
use super::pattern::SchemaPattern;
use super::rules;
use crate::budget::WorkBudget;
use crate::terms::{ComparisonPolicy, Incompatibility, SchemaError};

/// Why the rules stopped checking a pair.
pub(super) enum JsonStop {
    /// The pair is incompatible, and no further reasons are needed.
    Misfit,
    Failed(SchemaError),
}

pub(super) type JsonCheck<T = ()> = Result<T, JsonStop>;

/// The indexes of the writer's node and the reader's, and whether `not` has swapped the graphs.
type JsonPair = (usize, usize, bool);

#[derive(Clone, Copy)]
enum JsonCheckResult {
    Final(bool),
    /// Compatible, provided that the pairs still being compared are. The number is the pair's index in the trail.
    Assumed(usize),
}

/// The state of the second pass, which reports the reasons.
#[derive(Default)]
struct JsonReport {
    findings: Vec<Incompatibility>,
    /// Each segment is followed by a slash.
    path: String,
    /// The pairs on the current path, and those that added no findings.
    closed: HashSet<JsonPair>,
}

pub(super) struct JsonComparison<'a> {
    pub writer: &'a JsonGraph,
    pub reader: &'a JsonGraph,
    pub budget: &'a mut WorkBudget,
    is_swapped: bool,
    policy: ComparisonPolicy,
    verdicts: HashMap<JsonPair, JsonCheckResult>,
    /// The pairs without a final result, oldest first, each with whether another pair has relied on it.
    trail: Vec<(JsonPair, bool)>,
    /// The lowest index in the trail that the current pair has relied on.
    oldest_assumed: usize,
    report: Option<Box<JsonReport>>,
    patterns: HashMap<&'a str, SchemaPattern>,
}

pub(super) fn compare(
    writer: &JsonGraph,
    reader: &JsonGraph,
    policy: ComparisonPolicy,
    budget: &mut WorkBudget,
) -> Result<Vec<Incompatibility>, SchemaError> {
    let mut comparison = JsonComparison {
        writer,
        reader,
        budget,
        is_swapped: false,
        policy,
        verdicts: HashMap::new(),
        trail: Vec::new(),
        oldest_assumed: usize::MAX,
        report: Some(Box::default()),
        patterns: HashMap::new(),
    };
    match comparison.descend(&[], writer.root, reader.root) {
        Err(JsonStop::Failed(error)) => Err(error),
        Ok(_) | Err(JsonStop::Misfit) => Ok(comparison.report.unwrap_or_default().findings),
    }
}

impl From<SchemaError> for JsonStop {
    fn from(error: SchemaError) -> JsonStop {
        JsonStop::Failed(error)
    }
}

impl<'a> JsonComparison<'a> {
    pub fn nodes(&self, old: JsonNodeId, new: JsonNodeId) -> (&'a JsonNode, &'a JsonNode) {
        (self.writer.node(old), self.reader.node(new))
    }

    /// Records a change at the path `at`, relative to the current pair.
    pub fn record_difference(&mut self, at: &[&str], error_type: &'static str) -> JsonCheck {
        if self.policy == ComparisonPolicy::Lenient && LENIENT_CHANGES.contains(&error_type) {
            return Ok(());
        }
        let Some(report) = &mut self.report else { return Err(JsonStop::Misfit) };
        let path = report.path.clone() + &segments(at);
        self.budget.spend(16 + path.len() / 16)?;
        report.findings.push(finding(error_type, path.strip_suffix('/').unwrap_or_default()));
        if report.findings.len() < Incompatibility::COUNT_MAX { Ok(()) } else { Err(JsonStop::Misfit) }
    }

    /// Requires a pair below the current one to be compatible, and returns whether it is.
    pub fn descend(&mut self, at: &[&str], old: JsonNodeId, new: JsonNodeId) -> JsonCheck<bool> {
        if self.fits(old, new)? {
            return Ok(true);
        }
        let old = self.writer.followed(old);
        let new = self.reader.followed(new);
        let pair = (old.index, new.index, self.is_swapped);
        let Some(report) = &mut self.report else { return Err(JsonStop::Misfit) };
        if !report.closed.insert(pair) {
            return Ok(false);
        }
        let path_bytes = report.path.len();
        let count = report.findings.len();
        report.path += &segments(at);
        self.apply_rules(old, new)?;
        if let Some(report) = &mut self.report {
            report.path.truncate(path_bytes);
            if report.findings.len() > count {
                report.closed.remove(&pair);
            }
        }
        Ok(false)
    }

    /// Whether a pair is compatible. Reports no findings.
    pub fn fits(&mut self, old: JsonNodeId, new: JsonNodeId) -> Result<bool, SchemaError> {
        self.budget.spend(1)?;
        let old = self.writer.followed(old);
        let new = self.reader.followed(new);
        let pair = (old.index, new.index, self.is_swapped);
        match self.verdicts.get(&pair) {
            Some(&JsonCheckResult::Final(fits)) => return Ok(fits),
            Some(&JsonCheckResult::Assumed(place)) => {
                self.trail[place].1 = true;
                self.oldest_assumed = self.oldest_assumed.min(place);
                return Ok(true);
            }
            None => self.budget.spend(4)?,
        }
        let place = self.trail.len();
        self.trail.push((pair, false));
        self.verdicts.insert(pair, JsonCheckResult::Assumed(place));
        let relied_before = std::mem::replace(&mut self.oldest_assumed, usize::MAX);
        let report = self.report.take();
        let outcome = self.apply_rules(old, new);
        self.report = report;
        if let Err(JsonStop::Failed(error)) = outcome {
            return Err(error);
        }
        self.settle(place, outcome.is_ok());
        self.oldest_assumed = self.oldest_assumed.min(relied_before);
        Ok(outcome.is_ok())
    }

    /// Whether the writer's node reads what the reader's node allows.
    pub fn is_reverse_compatible(&mut self, old: JsonNodeId, new: JsonNodeId) -> Result<bool, SchemaError> {
        self.swap();
        let fits = self.fits(new, old);
        self.swap();
        fits
    }

    pub fn is_found(&mut self, pattern: &'a str, name: &str) -> Result<bool, SchemaError> {
        self.budget.spend(1 + pattern.len() / 16)?;
        if !self.patterns.contains_key(pattern) {
            self.patterns.insert(pattern, SchemaPattern::new(pattern, self.budget)?);
        }
        self.patterns[pattern].is_found(name, self.budget)
    }

    fn apply_rules(&mut self, old: JsonNodeId, new: JsonNodeId) -> JsonCheck {
        self.budget.enter()?;
        let outcome = rules::check(self, old, new);
        self.budget.leave();
        outcome
    }

    /// Records the result for the pair at index `place` of the trail, and resolves the pairs that came after it.
    fn settle(&mut self, place: usize, fits: bool) {
        let (pair, is_relied_on) = self.trail[place];
        let is_refuted = is_relied_on && !fits;
        if is_refuted || self.oldest_assumed >= place {
            for (later, _) in self.trail.drain(place..) {
                match self.verdicts.get(&later) {
                    Some(JsonCheckResult::Assumed(_)) if is_refuted => self.verdicts.remove(&later),
                    Some(JsonCheckResult::Assumed(_)) => self.verdicts.insert(later, JsonCheckResult::Final(true)),
                    _ => None,
                };
            }
            self.oldest_assumed = usize::MAX;
        }
        if !fits {
            self.verdicts.insert(pair, JsonCheckResult::Final(false));
        }
    }

    fn swap(&mut self) {
        std::mem::swap(&mut self.writer, &mut self.reader);
        self.is_swapped = !self.is_swapped;
    }
}

fn segments(at: &[&str]) -> String {
    at.iter().map(|segment| clipped(segment).into_owned() + "/").collect()
}
