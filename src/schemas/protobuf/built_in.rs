//! The files that a schema may import without a reference. They are parsed when a schema first names one of them.

use std::sync::{Arc, LazyLock};

use prost_reflect::DescriptorPool;

use super::from_descriptor::from_descriptor;
use super::names::ProtoSymbolTable;
use super::parser::parse;
use crate::budget::WorkBudget;
use crate::terms::{SchemaError, Strictness};

/// The marker that starts each file in `built_in.proto`. It is followed by the file's path.
const FILE_MARK: &str = "\n// file ";

pub(super) fn built_in() -> &'static ProtoSymbolTable {
    static NAMES: LazyLock<ProtoSymbolTable> = LazyLock::new(|| load().expect("the built-in files are valid"));
    &NAMES
}

fn load() -> Result<ProtoSymbolTable, SchemaError> {
    let mut names = ProtoSymbolTable::default();
    let budget = &mut WorkBudget::default();
    for known in DescriptorPool::global().files() {
        let file = from_descriptor(&known.encode_to_vec(), &names, true, budget)?;
        names.add(known.name(), &Arc::new(file), budget)?;
    }
    for (path, text) in include_str!("built_in.proto").split(FILE_MARK).skip(1).filter_map(|file| file.split_once('\n'))
    {
        let package = path.rsplit_once('/').unwrap_or_default().0.replace('/', ".");
        let file = parse(&format!("syntax = 'proto3'; package {package}; {text}"), Strictness::New, budget)?;
        names.add(path.trim_end(), &Arc::new(file), budget)?;
    }
    Ok(names)
}
