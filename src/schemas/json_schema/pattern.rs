//! A compiled regular expression. Each search is charged enough steps to cover the engine's worst case.

use std::sync::OnceLock;

use fancy_regex::{Regex, RegexBuilder};

use super::findings::clipped;
use super::pattern_syntax::{TranslatedPattern, translate};
use crate::budget::WorkBudget;
use crate::terms::SchemaError;

/// The maximum size of one automaton, in bytes.
pub(super) const AUTOMATON_BYTES_MAX: usize = 32 << 20;
/// The maximum size of the cache that an automaton keeps between searches, in bytes.
pub(super) const CACHE_BYTES_MAX: usize = 256 << 10;
/// The engine does not report how often it backtracked, so a search is retried with each of these limits in turn.
pub(super) const BACKTRACK_LIMITS: [usize; 3] = [128, 4096, 131_072];

pub(super) struct SchemaPattern {
    /// The pattern as written, for error messages.
    pub shown: String,
    pub translated: TranslatedPattern,
    engines: [OnceLock<Result<Regex, String>>; BACKTRACK_LIMITS.len()],
}

impl SchemaPattern {
    pub fn new(text: &str, budget: &mut WorkBudget) -> Result<SchemaPattern, SchemaError> {
        budget.spend(text.len())?;
        let shown = clipped(text).into_owned();
        let translated = translate(text).map_err(|why| cannot_run(&shown, why))?;
        if translated.size.states > AUTOMATON_BYTES_MAX / 64 {
            return Err(cannot_run(&shown, "it is too large"));
        }
        let pattern = SchemaPattern { shown, translated, engines: Default::default() };
        budget.spend(pattern.compile_steps())?;
        pattern.engine(0)?;
        Ok(pattern)
    }

    pub fn compile_steps(&self) -> usize {
        let size = self.translated.size;
        4000 + size.states * if size.backtracks { 32 } else { 8 }
    }

    /// Whether the pattern matches anywhere in the text.
    pub fn is_found(&self, text: &str, budget: &mut WorkBudget) -> Result<bool, SchemaError> {
        let size = self.translated.size;
        let reads = text.len().saturating_pow(size.degree.max(1));
        let one_pass = 1 + reads.saturating_mul(size.positions + 4) / 64;
        for (attempt, limit) in BACKTRACK_LIMITS.into_iter().enumerate() {
            budget.spend(if size.backtracks { one_pass.saturating_mul(limit / 16).max(limit) } else { one_pass })?;
            if let Ok(is_found) = self.engine(attempt)?.is_match(text) {
                return Ok(is_found);
            }
        }
        Err(cannot_run(&self.shown, "backtracking limit exceeded"))
    }

    fn engine(&self, attempt: usize) -> Result<&Regex, SchemaError> {
        let build = || {
            let mut builder = RegexBuilder::new(&self.translated.text);
            builder.backtrack_limit(BACKTRACK_LIMITS[attempt]);
            builder.delegate_size_limit(AUTOMATON_BYTES_MAX).delegate_dfa_size_limit(CACHE_BYTES_MAX);
            builder.build().map_err(|why| clipped(&why.to_string()).into_owned())
        };
        self.engines[attempt].get_or_init(build).as_ref().map_err(|why| cannot_run(&self.shown, why))
    }
}

fn cannot_run(pattern: &str, why: &str) -> SchemaError {
    SchemaError(format!("cannot evaluate pattern \"{pattern}\": {why}"))
}
