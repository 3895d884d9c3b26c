//! Parses the lines of the scripts that test the state machines.

use std::collections::BTreeMap;

/// A parsed line: a verb, positional arguments, and named arguments.
pub struct ScriptLine<'a> {
    pub verb: &'a str,
    pub plain: Vec<&'a str>,
    pub named: BTreeMap<&'a str, &'a str>,
}

impl<'a> ScriptLine<'a> {
    pub fn of(line: &'a str) -> ScriptLine<'a> {
        let mut words = line.split_whitespace();
        let verb = words.next().unwrap_or("");
        let mut plain = Vec::new();
        let mut named = BTreeMap::new();
        for word in words {
            match word.split_once('=') {
                Some((name, value)) => {
                    named.insert(name, value);
                }
                None => plain.push(word),
            }
        }
        ScriptLine { verb, plain, named }
    }

    pub fn at(&self, index: usize) -> &'a str {
        self.plain.get(index).copied().unwrap_or_else(|| panic!("{} needs more words", self.verb))
    }

    pub fn named(&self, name: &str) -> Option<&'a str> {
        self.named.get(name).copied()
    }

    pub fn or(&self, name: &str, usual: &'a str) -> &'a str {
        self.named(name).unwrap_or(usual)
    }

    pub fn list(&self, name: &str, usual: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.or(name, usual).split(',').filter(|word| !word.is_empty())
    }
}

/// `500ms`, `3s`, `5m`, `1h` or `7d`, in milliseconds.
pub fn duration(word: &str) -> i64 {
    let digits = word.find(|letter: char| !letter.is_ascii_digit()).expect("a unit");
    let (count, unit) = word.split_at(digits);
    let unit_ms = match unit {
        "ms" => 1,
        "s" => 1000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 24 * 3_600_000,
        unknown => panic!("{unknown} is no unit of time"),
    };
    count.parse::<i64>().expect("a number") * unit_ms
}
