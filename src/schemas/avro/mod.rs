//! To come.

use std::sync::Arc;

use crate::budget::WorkBudget;
use crate::json::Json;
use crate::terms::{Incompatibility, Referenced, SchemaError, Strictness};

pub(crate) struct AvroSchema;
pub(crate) struct AvroCodec;

impl AvroSchema {
    pub(crate) fn parse(_: &str, _: &[Referenced<'_>], _: Strictness, _: &mut WorkBudget) -> Result<Self, SchemaError> {
        unimplemented!()
    }
    pub(crate) fn print(&self, _normalize: bool, _: &mut WorkBudget) -> Result<String, SchemaError> {
        unimplemented!()
    }
    pub(crate) fn formatted(&self, _: &str, _: &mut WorkBudget) -> Result<Option<String>, SchemaError> {
        unimplemented!()
    }
    pub(crate) fn identity(&self, _: &mut WorkBudget) -> Result<String, SchemaError> {
        unimplemented!()
    }
    pub(crate) fn reads(&self, _writer: &Self, _: &mut WorkBudget) -> Result<Vec<Incompatibility>, SchemaError> {
        unimplemented!()
    }
    pub(crate) fn record_name(&self, _indexes: &[i32]) -> Option<String> {
        unimplemented!()
    }
    pub(crate) fn has_field(&self, _: &str) -> bool {
        unimplemented!()
    }
}

impl AvroCodec {
    pub(crate) fn new(_: &Arc<AvroSchema>, _: &mut WorkBudget) -> Result<Self, SchemaError> {
        unimplemented!()
    }
    pub(crate) fn encode(&self, _: &Json, _: &mut Vec<u8>, _: &mut WorkBudget) -> Result<(), SchemaError> {
        unimplemented!()
    }
    pub(crate) fn decode(
        &self,
        _: &[u8],
        _indexes: &[i32],
        _: &mut String,
        _: &mut WorkBudget,
    ) -> Result<(), SchemaError> {
        unimplemented!()
    }
}
