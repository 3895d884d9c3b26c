//! The frozen list of the paths below `ottla::error`.

pub use ottla_base::error::{ApiError, ErrorCode};
