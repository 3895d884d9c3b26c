//! Tests with schemas and records that are deep, wide or exponential.

use super::*;
use crate::terms::Incompatibility;

/// `count` definitions, in which `@` refers to the next one, and then `last`.
fn chain(count: usize, link: &str, last: &str) -> String {
    let next = |at: usize| format!("{{'$ref':'#/definitions/{at}'}}");
    let links = listed(0..count, |at| format!("'{at}':{}", link.replace('@', &next(at + 1))));
    format!("{{'$ref':'#/definitions/0','definitions':{{{links},'{count}':{last}}}}}")
}

fn listed(numbers: impl Iterator<Item = usize>, item: impl Fn(usize) -> String) -> String {
    numbers.map(item).collect::<Vec<_>>().join(",")
}

#[test]
fn a_chain_of_bare_references_takes_no_stack() {
    let long = schema(&chain(50_000, "@", "{'type':'integer'}"));
    assert_eq!(changes(&schema("{'type':'number'}"), &long), "TYPE_NARROWED");
    assert_refused(encode(&codec(long), "1"), "more than 10000 levels deep");
}

#[test]
fn a_chain_of_subschemas_is_counted() {
    on_large_stack(|| {
        let with = |count, last| schema(&chain(count, "{'properties':{'a':@}}", last));
        let integer = "{'type':'integer'}";
        let number = "{'type':'number'}";
        for count in [5_000, WorkBudget::DEPTH_MAX - 1] {
            assert_eq!(changes(&with(count, number), &with(count, integer)), "TYPE_NARROWED");
        }
        let long = with(50_000, number);
        assert!(changes(&long, &long).contains("more than 10000 levels deep"));
    });
}

#[test]
fn the_deepest_validations_fit_on_the_stack() {
    let codecs = on_large_stack(|| {
        let long = codec(schema(&chain(4_990, "{'oneOf':[@]}", "{'type':'null'}")));
        assert_eq!((encode(&long, "null").is_ok(), encode(&long, "1").is_ok()), (true, false));
        let value = "[".repeat(990) + &"]".repeat(990);
        let looped = |count| codec(schema(&chain(count, "@", "{'items':{'$ref':'#'}}")));
        assert_eq!(encode(&looped(6), &value).err(), None);
        assert_refused(encode(&looped(100), &value), "levels deep");
        let nested = "{'not':".repeat(990) + "{}" + &"}".repeat(990);
        let nested = schema(&nested);
        assert_eq!(changes(&nested, &nested), "");
        (long, codec(nested))
    });
    // A cache drops them on any thread.
    drop(codecs);
}

#[test]
fn doubling_combinations_are_compared_once() {
    for keyword in ["oneOf", "allOf"] {
        let link = format!("{{'{keyword}':[{{'title':'a','allOf':[@]}},{{'title':'b','allOf':[@]}}]}}");
        let with = |last| schema(&chain(60, &link, last));
        let integer = with("{'type':'integer'}");
        let number = with("{'type':'number'}");
        let budget = &mut WorkBudget::new(20_000);
        assert_eq!(number.reads(&integer, ComparisonPolicy::Strict, budget).map(|found| found.len()), Ok(0));
        assert_eq!(integer.reads(&number, ComparisonPolicy::Strict, budget).map(|found| found.len()), Ok(1));
    }
    let with = |last| schema(&chain(60, "{'properties':{'a':@,'b':@,'c':{'$ref':'#'}}}", last));
    assert_eq!(changes(&with("true"), &with("false")).split(' ').count(), Incompatibility::COUNT_MAX);
}

#[test]
fn doubling_validations_end() {
    on_large_stack(|| {
        for link in ["{'allOf':[@,@]}", "{'oneOf':[@,@]}", "{'anyOf':[@,@],'unevaluatedProperties':false}"] {
            let doubling = Arc::new(schema(&modern(&chain(60, link, "{'required':['a']}"))));
            let codec = JsonCodec::new(&doubling, &mut WorkBudget::default()).map_err(|why| why.0);
            assert!(codec.and_then(|codec| encode(&codec, "{}")).is_err(), "{link}");
        }
        let wide = codec(schema(&format!("{{'allOf':[{}]}}", listed(0..500, |_| "{'uniqueItems':true}".into()))));
        assert_refused(encode(&wide, &format!("[{}]", listed(0..2000, |at| at.to_string()))), "steps");
    });
}

#[test]
fn a_combination_that_is_too_wide_to_compile_is_refused() {
    let wide = |member: &str| Arc::new(schema(&format!("{{'anyOf':[{}]}}", listed(0..8000, |_| member.into()))));
    let compiled = |member| JsonCodec::new(&wide(member), &mut WorkBudget::default()).map_err(|why| why.0);
    assert_refused(compiled("{'properties':{'a':{'$ref':'#'}}}"), "steps");
    assert_eq!(encode(&compiled("{'const':1}").unwrap(), "1").err(), None);
}

#[test]
fn wide_schemas_take_linear_work() {
    const COUNT: usize = 10_000;
    let constant = |at| format!("{{'const':{at}}}");
    let retitled = |title| listed(0..COUNT, |at| format!("{{'const':{at},'title':'{title}'}}"));
    for (outside, old, new) in [
        ("{'enum':[@]}", listed(0..COUNT, |at| at.to_string()), listed((0..=COUNT).rev(), |at| at.to_string())),
        ("{'oneOf':[@]}", listed(0..COUNT, constant), listed((0..=COUNT).rev(), constant)),
        ("{'oneOf':[@]}", retitled("a"), retitled("b")),
        ("{'properties':{@}}", listed(0..COUNT, |at| format!("'{at}':{}", constant(at))), "'0':{}".into()),
    ] {
        let old = schema(&outside.replace('@', &old));
        let new = schema(&outside.replace('@', &new));
        let budget = &mut WorkBudget::new(20 * COUNT as u64);
        assert_eq!(new.reads(&old, ComparisonPolicy::Strict, budget), Ok(Vec::new()), "{outside}");
    }
}

#[test]
fn patterns_are_bounded() {
    assert_refused(parse(&format!("{{'pattern':'{}'}}", "(".repeat(100_000))), "nested too deeply");
    let pattern = "^(a|aa)+\\\\1(?=b)";
    let name = "a".repeat(60);
    let by_name = format!("{{'patternProperties':{{'{pattern}':{{}}}}}}");
    let why = changes(&schema(&format!("{{'properties':{{'{name}':{{}}}}}}")), &schema(&by_name));
    assert!(why.contains("backtracking limit exceeded"), "{why}");
    assert_refused(encode(&codec(schema(&by_name)), &format!("{{'{name}':1}}")), "backtracking limit exceeded");
    let quadratic = codec(schema("{'pattern':'^((?=.*b).)*$'}"));
    assert_refused(encode(&quadratic, &format!("'{}b'", "a".repeat(100_000))), "steps");
}
