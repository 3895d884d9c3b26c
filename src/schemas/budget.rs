//! The work that one request may cause, counted in steps and in depth.

use crate::terms::SchemaError;

/// The stack on which [`WorkBudget::DEPTH_MAX`] levels fit, also without optimisation. Only what is used takes memory.
pub const STACK_BYTES: usize = 256 << 20;

/// What is left to one request. A step is about one node visited or 16 bytes made, a tenth of a microsecond.
#[derive(Debug)]
pub struct WorkBudget {
    steps_max: u64,
    steps: u64,
    depth: usize,
    text_bytes: usize,
    text_bytes_max: usize,
}

impl WorkBudget {
    /// The default of `ottla.registry.work.steps.max`.
    pub const STEPS_DEFAULT: u64 = 20_000_000;
    /// Most types, `$ref`s or imports that lead from one to the next.
    pub const DEPTH_MAX: usize = 10_000;

    pub fn new(steps_max: u64) -> WorkBudget {
        WorkBudget { steps_max, steps: 0, depth: 0, text_bytes: 0, text_bytes_max: usize::MAX }
    }

    /// Limits the text that a record may become.
    pub fn limit_text(&mut self, bytes_max: usize) {
        self.text_bytes_max = bytes_max;
    }

    /// Counts one step, and text that was made.
    pub(crate) fn spend_text(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.text_bytes += bytes;
        if self.text_bytes > self.text_bytes_max {
            let most = self.text_bytes_max;
            return Err(SchemaError(format!(
                "the record exceeds {most} bytes when converted to JSON (the limit depends on ottla.memory.bytes)"
            )));
        }
        self.spend(1 + bytes / 16)
    }

    /// Counts steps. Once it has failed, it always does.
    pub fn spend(&mut self, steps: usize) -> Result<(), SchemaError> {
        self.steps = self.steps.saturating_add(steps as u64);
        if self.is_used_up() {
            let most = self.steps_max;
            return Err(SchemaError(format!(
                "the schema or record is too complex: it needs more than {most} steps to process \
                 (ottla.registry.work.steps.max)"
            )));
        }
        Ok(())
    }

    /// The steps that were counted.
    pub fn spent(&self) -> u64 {
        self.steps
    }

    /// True once [`WorkBudget::spend`] has failed: the fault is then not that of the schema at hand alone.
    pub fn is_used_up(&self) -> bool {
        self.steps > self.steps_max
    }

    /// Goes one level down, for one step. [`WorkBudget::leave`] follows if this succeeds.
    pub fn enter(&mut self) -> Result<(), SchemaError> {
        self.spend(1)?;
        if self.depth >= Self::DEPTH_MAX {
            return Err(SchemaError(format!(
                "types or references are nested more than {} levels deep",
                Self::DEPTH_MAX
            )));
        }
        self.depth += 1;
        Ok(())
    }

    pub fn leave(&mut self) {
        self.depth -= 1;
    }
}

impl Default for WorkBudget {
    fn default() -> WorkBudget {
        WorkBudget::new(WorkBudget::STEPS_DEFAULT)
    }
}
