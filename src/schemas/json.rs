//! JSON that keeps the order of its keys and the text of its numbers, which `serde_json` does only by features that
//! would change the whole program.

use crate::terms::SchemaError;

/// A JSON value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Json {
    Null,
    Bool(bool),
    /// As it was written.
    Number(String),
    String(String),
    Array(Vec<Json>),
    /// Each key once: of two equal keys the first gives the place and the last the value, as in Jackson.
    Object(Vec<(String, Json)>),
}

impl Json {
    /// Most arrays and objects inside each other, as in Jackson. So many fit on an ordinary stack of 2 MiB.
    pub const DEPTH_MAX: usize = 1000;

    /// One value, with white space around it and perhaps a byte order mark. The error names line and column.
    pub fn parse(_text: &str) -> Result<Json, SchemaError> {
        unimplemented!()
    }

    /// As [`Json::parse`], with `/* */` and `//` comments.
    pub fn parse_commented(_text: &str) -> Result<Json, SchemaError> {
        unimplemented!()
    }

    /// The value of a key, if this is an object that has it.
    pub fn get(&self, _key: &str) -> Option<&Json> {
        unimplemented!()
    }

    pub fn as_str(&self) -> Option<&str> {
        unimplemented!()
    }

    pub fn as_bool(&self) -> Option<bool> {
        unimplemented!()
    }

    /// The number, if it is written as an integer and fits.
    pub fn as_i64(&self) -> Option<i64> {
        unimplemented!()
    }

    pub fn as_f64(&self) -> Option<f64> {
        unimplemented!()
    }

    pub fn as_array(&self) -> Option<&[Json]> {
        unimplemented!()
    }

    pub fn as_object(&self) -> Option<&[(String, Json)]> {
        unimplemented!()
    }

    /// Appends the value without white space, with numbers as they were written. `Display` gives the same.
    pub fn write(&self, _out: &mut String) {
        unimplemented!()
    }

    /// As [`Json::write`], with each number written by `number`.
    pub fn write_with(&self, _out: &mut String, _number: &dyn Fn(&str, &mut String)) {
        unimplemented!()
    }

    /// Sorts the keys at every depth, in Java's order of strings.
    pub fn sort_keys(&mut self) {
        unimplemented!()
    }

    /// The same value for libraries. The error is for a number that no `f64` holds.
    pub fn to_serde(&self) -> Result<serde_json::Value, SchemaError> {
        unimplemented!()
    }
}

/// Appends a string in quotes, escaped as Jackson does.
pub fn write_string(_text: &str, _out: &mut String) {
    unimplemented!()
}
