//! The shape of production code: short functions and handlers, one binding to a `let`, and one meaning for each type
//! name.

use std::collections::BTreeMap;

use crate::rules::{assert_none, code, example, production};
use crate::sources::{SourceFiles, sources};

const FUNCTION_LINES_MAX: usize = 70;
/// Without imports, comments and tests.
const HANDLER_LINES_MAX: usize = 150;
/// These remain because the signature is exported, or because callers hold the tuple as one value. Add none.
const TUPLE_PARAMETERS_MAX: usize = 50;

fn long_functions(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, code) in files {
        let lines: Vec<&str> = code.lines().collect();
        for (number, line) in lines.iter().enumerate() {
            let inside = line.trim_start();
            let words = inside.split(['(', '<']).next().unwrap_or_default();
            if words.split(' ').rev().nth(1).is_none_or(|word| word != "fn") || inside.ends_with(';') {
                continue;
            }
            let end = format!("{}}}", &line[..line.len() - inside.len()]);
            let length = lines[number..].iter().position(|line| *line == end).map_or(0, |length| length + 1);
            if length > FUNCTION_LINES_MAX {
                wrong.push(format!("{file}: {words}: {length} lines, the limit is {FUNCTION_LINES_MAX}"));
            }
        }
        let imports = lines.iter().rposition(|line| line.starts_with("use ")).unwrap_or(0);
        let length = lines.len() - imports;
        if file.starts_with("src/api/handlers/") && length > HANDLER_LINES_MAX {
            wrong.push(format!("{file}: {length} lines, the limit for handlers is {HANDLER_LINES_MAX}"));
        }
    }
    wrong
}

fn ambiguous_types(files: &SourceFiles) -> Vec<String> {
    let mut places: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (file, code) in files {
        for line in code.lines().filter(|line| !line.starts_with([' ', '}'])) {
            let line =
                line.split_once(") ").filter(|(before, _)| before.starts_with("pub(")).map_or(line, |(_, rest)| rest);
            let mut words = line.trim_start_matches("pub ").split(|c: char| !c.is_alphanumeric() && c != '_');
            if words.next().is_some_and(|word| ["struct", "enum", "trait", "type"].contains(&word)) {
                places.entry(words.next().unwrap_or_default().to_owned()).or_default().push(file.clone());
            }
        }
    }
    let twice = places.iter().filter(|(_, files)| files.len() > 1);
    twice.map(|(name, files)| format!("{name}: {}", files.join(", "))).collect()
}

/// Statements that bind the parts of a tuple literal. `let … else` may, because it tests several patterns at once.
fn tuple_bindings(files: &SourceFiles) -> Vec<String> {
    let mut wrong = Vec::new();
    for (file, text) in files {
        let code = String::from_iter(code(text).map(|line| format!("\n{}", line.trim())));
        for (at, _) in code.match_indices("\nlet (") {
            let Some(rest) = after_tuple(&code[at + "\nlet ".len()..]) else { continue };
            let value = rest.strip_prefix(" =").map(str::trim_start);
            if value.and_then(after_tuple).is_some_and(|rest| rest.starts_with(';')) {
                wrong.push(format!("{file}: write one `let` each: {}", code[at + 1..].lines().next().unwrap_or("")));
            }
        }
    }
    wrong
}

/// The text after the tuple with which `text` begins; `None` if it begins with anything else.
fn after_tuple(text: &str) -> Option<&str> {
    let mut depth = 0;
    let mut has_comma = false;
    for (at, letter) in text.strip_prefix('(')?.char_indices() {
        match letter {
            ')' if depth == 0 => return has_comma.then_some(&text[at + 2..]),
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            ',' if depth == 0 => has_comma = true,
            _ => {}
        }
    }
    None
}

/// The parameters that are written as a tuple pattern, such as `(a, b): (A, B)`.
fn tuple_parameters(files: &SourceFiles) -> usize {
    let signatures = files.values().flat_map(|code| code.split("fn ").skip(1));
    signatures.map(|rest| rest.split(['{', ';']).next().unwrap_or_default().matches("): (").count()).sum()
}

#[test]
fn values_that_travel_together_get_a_struct() {
    let count = tuple_parameters(&production(&sources()));
    assert!(count <= TUPLE_PARAMETERS_MAX, "{count} tuple parameters: pass separate parameters, or a named struct");
    let code = "fn f(a: (u8, u8), (b, c): (u8, u8)) {\n    let (d, e): (u8, u8) = a;\n}";
    assert_eq!(tuple_parameters(&example(&[("src/a.rs", code)])), 1);
}

#[test]
fn a_let_binds_one_value() {
    assert_none(&tuple_bindings(&sources()));
    let count = |text| tuple_bindings(&example(&[("src/a.rs", text)])).len();
    assert_eq!(count("let (a, b) = (f(1, 2), [3, 4]);\n    let (c, d) =\n        (5, 6);"), 2);
    assert_eq!(
        count("let (a, b) = f(1, 2);\nlet (c, d) = (1, 2).into();\nlet (Some(e), f) = (g, h) else { return };"),
        0
    );
}

#[test]
fn functions_fit_on_a_screen() {
    assert_none(&long_functions(&production(&sources())));
    let function = format!("    pub async fn f() {{\n{}    }}", "        g();\n".repeat(FUNCTION_LINES_MAX - 1));
    let handler = "g();\n".repeat(HANDLER_LINES_MAX + 1);
    assert_eq!(long_functions(&example(&[("src/a.rs", &function), ("src/api/handlers/a.rs", &handler)])).len(), 2);
}

#[test]
fn a_type_name_has_one_meaning() {
    assert_none(&ambiguous_types(&production(&sources())));
    let twice = example(&[("src/a.rs", "pub struct Log;"), ("src/b.rs", "pub(super) enum Log {}")]);
    assert_eq!(ambiguous_types(&twice), ["Log: src/a.rs, src/b.rs"]);
}
