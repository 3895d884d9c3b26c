//! Limits the work that one request may cause, measured in steps and in nesting depth.

use crate::terms::SchemaError;

/// The stack size that fits [`WorkBudget::DEPTH_MAX`] levels, even in an unoptimized build. Only the part in use takes
/// memory.
pub const STACK_BYTES: usize = 256 << 20;

/// The remaining work budget of one request. A step is roughly one node visited or 16 bytes produced, about a tenth of
/// a microsecond.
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
    /// The maximum length of a chain of types, `$ref`s or imports.
    pub const DEPTH_MAX: usize = 10_000;

    pub fn new(steps_max: u64) -> WorkBudget {
        WorkBudget { steps_max, steps: 0, depth: 0, text_bytes: 0, text_bytes_max: usize::MAX }
    }

    /// Limits the size of the text that a record may be converted to.
    pub fn limit_text(&mut self, bytes_max: usize) {
        self.text_bytes_max = bytes_max;
    }

    /// Charges one step, plus the cost of `bytes` of generated text.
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

    /// Charges `steps` to the budget. Once a call has failed, all later calls fail too.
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

    /// The number of steps charged so far.
    pub fn spent(&self) -> u64 {
        self.steps
    }

    /// True once [`WorkBudget::spend`] has failed. An error is then not attributable to the current schema alone.
    pub fn is_used_up(&self) -> bool {
        self.steps > self.steps_max
    }

    /// Descends one nesting level, at the cost of one step. On success, the caller must later call
    /// [`WorkBudget::leave`].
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
