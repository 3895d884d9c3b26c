//! Tests of the source tree itself. This crate imports nothing, so they run within seconds of any edit.
