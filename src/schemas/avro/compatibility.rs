//! Checks whether one Avro schema can read data written with another. The rules are those of Java's
//! `SchemaCompatibility`, and the messages are Confluent's.
//!
//! Invariants: each pair of types is checked once and reported once. A pair that is still being compared counts as
//! compatible and, as in Java, results reached under that assumption are not checked again.

use std::collections::{BTreeMap, BTreeSet};

use super::types::{AvroEnum, AvroField, AvroId, AvroKind, AvroNode, AvroRecord, AvroTypes};
use super::types::{clipped, name_steps, split_name};
use crate::budget::WorkBudget;
use crate::terms::{Incompatibility, SchemaError};

/// The cost in steps of caching a result, mostly to account for its memory.
const CACHE_RESULT_STEPS: usize = 8;
/// Java compares a record's fields with those of every record in a union. That matters only where an alias is
/// ambiguous, and is too expensive in a union with more branches than this.
const BRANCHES_SEARCHED_MAX: usize = 32;
const READER: &str = Incompatibility::READER;
const WRITER: &str = Incompatibility::WRITER;

pub(super) fn compare(
    reader: &AvroTypes,
    writer: &AvroTypes,
    budget: &mut WorkBudget,
) -> Result<Vec<Incompatibility>, SchemaError> {
    let (verdicts, path, found) = Default::default();
    let mut comparison = AvroComparison { reader, writer, verdicts, path, is_speculative: false, found, budget };
    comparison.pair(reader.root, writer.root)?;
    Ok(comparison.found)
}

#[derive(Clone, Copy)]
enum AvroCheckResult {
    Fits,
    Fails,
    Explained,
}

/// One segment of the path to an incompatibility.
enum AvroPathSegment {
    Key(&'static str),
    Place(usize),
}

struct AvroComparison<'a> {
    reader: &'a AvroTypes,
    writer: &'a AvroTypes,
    verdicts: BTreeMap<(AvroId, AvroId), AvroCheckResult>,
    path: Vec<AvroPathSegment>,
    /// True while the branches of a union are being tried, when a mismatch is not reported.
    is_speculative: bool,
    found: Vec<Incompatibility>,
    budget: &'a mut WorkBudget,
}

impl AvroComparison<'_> {
    fn pair(&mut self, reader: AvroId, writer: AvroId) -> Result<bool, SchemaError> {
        use AvroKind::*;
        self.budget.spend(1)?;
        match (&self.reader[reader].kind, &self.writer[writer].kind) {
            (Union(_), _) | (_, Union(_)) => self.check_memoized(reader, writer),
            (Array(_), Array(_)) | (Map(_), Map(_)) | (Record(_), Record(_)) => self.nested(reader, writer),
            (Enum(_), Enum(_)) | (Fixed(_), Fixed(_)) => self.check_memoized(reader, writer),
            (Long, Int) | (Float, Int | Long) | (Double, Int | Long | Float) | (Bytes, String) | (String, Bytes) => {
                Ok(true)
            }
            (ours, theirs) if ours.name() == theirs.name() => Ok(true),
            (ours, theirs) => Ok(self.mismatch("TYPE_MISMATCH", None, |path| {
                let [ours, theirs] = [ours, theirs].map(|kind| kind.name().to_uppercase());
                let what = format!("The type (path '{path}') of a field in the {READER} schema");
                let more = format!("reader type: {ours} not compatible with writer type: {theirs}");
                (format!("{what} does not match with the {WRITER} schema"), more)
            })),
        }
    }

    /// Compares a pair one nesting level down. Unions do not count toward the depth, because a union never directly
    /// contains another.
    fn nested(&mut self, reader: AvroId, writer: AvroId) -> Result<bool, SchemaError> {
        self.budget.enter()?;
        let fits = self.check_memoized(reader, writer);
        self.budget.leave();
        fits
    }

    fn check_memoized(&mut self, reader: AvroId, writer: AvroId) -> Result<bool, SchemaError> {
        let failure = if self.is_speculative { AvroCheckResult::Fails } else { AvroCheckResult::Explained };
        let meanwhile = match self.verdicts.get(&(reader, writer)) {
            Some(AvroCheckResult::Fits) => return Ok(true),
            Some(AvroCheckResult::Fails) if !self.is_speculative => failure,
            Some(_) => return Ok(false),
            None => AvroCheckResult::Fits,
        };
        self.budget.spend(CACHE_RESULT_STEPS)?;
        self.verdicts.insert((reader, writer), meanwhile);
        let fits = self.judge(reader, writer)?;
        if !fits {
            self.verdicts.insert((reader, writer), failure);
        }
        Ok(fits)
    }

    fn judge(&mut self, reader: AvroId, writer: AvroId) -> Result<bool, SchemaError> {
        let ours = &self.reader[reader];
        let theirs = &self.writer[writer];
        let mut fits = self.names_match(ours, theirs)?
            || self.mismatch("NAME_MISMATCH", Some("name"), |path| {
                let more = format!("expected: {}", clipped(theirs.label()));
                (format!("The name of the schema has changed (path '{path}')"), more)
            });
        match (&ours.kind, &theirs.kind) {
            (kind, AvroKind::Union(branches)) => {
                for (at, &branch) in branches.iter().enumerate() {
                    fits &= self.below(AvroPathSegment::Place(at), |this| match kind {
                        AvroKind::Union(_) => Ok(this.try_match(reader, branch)? || this.missing_branch(branch)),
                        _ => this.pair(reader, branch),
                    })?;
                }
            }
            (AvroKind::Union(branches), _) => {
                fits = self.any_branch_matches(branches, writer)? || self.missing_branch(writer)
            }
            (AvroKind::Array(a), AvroKind::Array(b)) => fits = self.inner("items", *a, *b)?,
            (AvroKind::Map(a), AvroKind::Map(b)) => fits = self.inner("values", *a, *b)?,
            (AvroKind::Record(a), AvroKind::Record(b)) => {
                self.path.push(AvroPathSegment::Key("fields"));
                for (at, field) in a.fields.iter().enumerate() {
                    fits &= self.below(AvroPathSegment::Place(at), |this| this.field(field, b, writer))?;
                }
                self.path.pop();
            }
            (AvroKind::Enum(a), AvroKind::Enum(b)) => fits &= self.symbols(a, b)?,
            (AvroKind::Fixed(a), AvroKind::Fixed(b)) if a != b => {
                fits = self.mismatch("FIXED_SIZE_MISMATCH", Some("size"), |path| {
                    let what = format!("The size of FIXED type field at path '{path}' in the {READER} schema");
                    (format!("{what} does not match with the {WRITER} schema"), format!("expected: {b}, found: {a}"))
                });
            }
            _ => {}
        }
        Ok(fits)
    }

    /// True if the names match, directly or through an alias, or if either type is unnamed.
    fn names_match(&mut self, ours: &AvroNode, theirs: &AvroNode) -> Result<bool, SchemaError> {
        let (Some(ours), Some(theirs)) = (&ours.naming, &theirs.naming) else { return Ok(true) };
        self.budget.spend(ours.full_name.len() / 64 + (1 + ours.aliases.len()) * (1 + theirs.full_name.len() / 64))?;
        Ok(split_name(&ours.full_name).1 == split_name(&theirs.full_name).1 || ours.aliases.contains(&theirs.full_name))
    }

    fn any_branch_matches(&mut self, branches: &[AvroId], writer: AvroId) -> Result<bool, SchemaError> {
        let ours = self.reader;
        let theirs = &self.writer[writer];
        let is_wide = branches.len() > BRANCHES_SEARCHED_MAX;
        for &branch in branches {
            if (!is_wide || self.names_match(&ours[branch], theirs)?) && self.try_match(branch, writer)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn missing_branch(&mut self, writer: AvroId) -> bool {
        let kind = self.writer[writer].kind.name();
        self.mismatch("MISSING_UNION_BRANCH", None, |path| {
            let what = format!("The {READER} schema is missing a type inside a union field at path '{path}'");
            let more = format!("reader union lacking writer type: {}", kind.to_uppercase());
            (format!("{what} in the {WRITER} schema"), more)
        })
    }

    fn field(&mut self, field: &AvroField, written: &AvroRecord, writer: AvroId) -> Result<bool, SchemaError> {
        let names = || [&field.name].into_iter().chain(&field.aliases);
        self.budget.spend(names().map(|name| name_steps(name)).sum())?;
        let mut places = names().filter_map(|name| written.places.get(name));
        let name = clipped(&field.name);
        match (places.next(), places.next(), &self.reader[field.type_id].kind) {
            (Some(&at), None, _) => self.inner("type", field.type_id, written.fields[at].type_id),
            // Java aborts the whole comparison here, even in a branch that is only being tried.
            (Some(_), Some(_), _) => Ok(self.report("AMBIGUOUS_FIELD_ALIAS", None, |path| {
                let what = format!("The field '{name}' at path '{path}' in the {READER} schema");
                (format!("{what} matches several fields in the {WRITER} schema by its name and aliases"), name.into())
            })),
            _ if field.default.is_some() => Ok(true),
            // Java compares such an enum with the writer's record, and so reports a type mismatch.
            (_, _, AvroKind::Enum(symbols)) if symbols.default.is_some() => self.inner("type", field.type_id, writer),
            _ => Ok(self.mismatch("READER_FIELD_MISSING_DEFAULT_VALUE", None, |path| {
                let what = format!("The field '{name}' at path '{path}' in the {READER} schema");
                (format!("{what} has no default value and is missing in the {WRITER} schema"), name.into())
            })),
        }
    }

    fn symbols(&mut self, ours: &AvroEnum, theirs: &AvroEnum) -> Result<bool, SchemaError> {
        if ours.default.is_some() {
            return Ok(true);
        }
        self.budget.spend(theirs.symbols.iter().map(|symbol| name_steps(symbol)).sum())?;
        let missing = theirs.symbols.iter().filter(|symbol| !ours.places.contains_key(*symbol));
        Ok(missing.clone().next().is_none()
            || self.mismatch("MISSING_ENUM_SYMBOLS", Some("symbols"), |path| {
                let sorted = Vec::from_iter(BTreeSet::from_iter(missing.map(String::as_str)));
                let list = format!("[{}]", clipped(&sorted.join(", ")));
                let what = format!("The {READER} schema is missing enum symbols '{list}' at path '{path}'");
                (format!("{what} in the {WRITER} schema"), list)
            }))
    }

    fn try_match(&mut self, reader: AvroId, writer: AvroId) -> Result<bool, SchemaError> {
        let before = std::mem::replace(&mut self.is_speculative, true);
        let fits = self.pair(reader, writer);
        self.is_speculative = before;
        fits
    }

    fn inner(&mut self, key: &'static str, reader: AvroId, writer: AvroId) -> Result<bool, SchemaError> {
        self.below(AvroPathSegment::Key(key), |this| this.pair(reader, writer))
    }

    fn below<T>(&mut self, step: AvroPathSegment, work: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step);
        let result = work(self);
        self.path.pop();
        result
    }

    /// Reports an incompatibility, unless a branch is only being tried. Always returns false, as the result of the
    /// comparison.
    fn mismatch(
        &mut self,
        name: &'static str,
        key: Option<&str>,
        words: impl FnOnce(&str) -> (String, String),
    ) -> bool {
        !self.is_speculative && self.report(name, key, words)
    }

    /// Reports an incompatibility. `words` builds the description and the additional information from the path, which
    /// ends with `key`.
    fn report(&mut self, name: &'static str, key: Option<&str>, words: impl FnOnce(&str) -> (String, String)) -> bool {
        if self.found.len() < Incompatibility::COUNT_MAX {
            let steps = self.path.iter().map(|step| match step {
                AvroPathSegment::Key(key) => (*key).to_owned(),
                AvroPathSegment::Place(at) => at.to_string(),
            });
            let path = Vec::from_iter(steps.chain(key.map(str::to_owned))).join("/");
            let (description, additional) = words(&format!("/{}", clipped(&path)));
            self.found.push(Incompatibility { error_type: name, description, additional: Some(additional) });
        }
        false
    }
}
