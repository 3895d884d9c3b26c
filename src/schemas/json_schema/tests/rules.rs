//! Tests of each compatibility rule, in both directions.

use super::*;

const CLOSED: &str = "'type':'object','additionalProperties':false";

/// Asserts what the second says as a reader of the first, and then the reverse.
#[track_caller]
fn check_as_written(first: &str, second: &str, forwards: &str, backwards: &str) {
    let one = schema(first);
    let other = schema(second);
    assert_eq!((&*changes(&one, &other), &*changes(&other, &one)), (forwards, backwards), "{first} → {second}");
    assert_eq!((&*changes(&one, &one), &*changes(&other, &other)), ("", ""), "{first}, {second}");
}

/// The same in draft 7 and in draft 2020-12.
#[track_caller]
fn check(first: &str, second: &str, forwards: &str, backwards: &str) {
    check_as_written(first, second, forwards, backwards);
    check_modern(first, second, forwards, backwards);
}

#[track_caller]
fn check_modern(first: &str, second: &str, forwards: &str, backwards: &str) {
    check_as_written(&modern(first), &modern(second), forwards, backwards);
}

#[test]
fn kinds() {
    check("false", "{'type':'string'}", "", "TYPE_CHANGED");
    check("{'type':'string'}", "{}", "", "TYPE_CHANGED");
    check("{'type':['string','null']}", "true", "", "TYPE_CHANGED");
    check("{}", "true", "", "");
    check("{'type':'integer'}", "{'type':'number'}", "", "TYPE_NARROWED");
    check("{'type':'boolean'}", "{'type':'null'}", "TYPE_CHANGED", "TYPE_CHANGED");
    check("{'const':1}", "{'enum':[1]}", "TYPE_CHANGED", "TYPE_CHANGED");
    check("{'minLength':1}", "{'type':'string','minLength':1}", "", "");
    // Up to draft 7 `format` is a keyword of strings, and so a second kind.
    check_as_written("{'type':'integer','format':'int32'}", "{'type':'integer'}", "", "TYPE_CHANGED");
    check_modern("{'type':'integer','format':'int32'}", "{'type':'integer'}", "", "");
}

#[test]
fn properties_of_a_closed_model() {
    let none = format!("{{{CLOSED}}}");
    let removed = "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL";
    let with = |property, required| format!("{{{CLOSED},'properties':{{'a':{property}}},'required':[{required}]}}");
    check(&none, &with("{'type':'string'}", ""), "", removed);
    check(&none, &with("{'type':'string','default':''}", "'a'"), "", removed);
    check(&none, &with("{'type':'string'}", "'a'"), "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", removed);
    check(&none, &with("false", ""), "", "");
    check(&with("{'type':'integer'}", ""), &with("{'type':'number'}", ""), "", "TYPE_NARROWED");
    let unevaluated = "{'unevaluatedProperties':false}";
    check_modern(unevaluated, "{'unevaluatedProperties':false,'properties':{'a':{'type':'null'}}}", "", removed);
}

#[test]
fn properties_of_an_open_model() {
    let with = |property, required| format!("{{'properties':{{'a':{property}}},'required':[{required}]}}");
    let none = "{'type':'object'}";
    check(none, &with("{}", "'a'"), "", "");
    check(none, &with("{'type':'string'}", ""), "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "");
    check(none, &with("{'type':'string'}", "'a'"), "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "");
    let with_default = with("{'type':'string','default':''}", "'a'");
    check(none, &with_default, "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL", "");
}

#[test]
fn properties_of_a_partly_open_model() {
    let added = "TYPE_NARROWED PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
    let removed = "TYPE_NARROWED PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
    for cover in ["'additionalProperties':@", "'patternProperties':{'^(?!b)':@}", "'unevaluatedProperties':@"] {
        let check = if cover.contains("unevaluated") { check_modern } else { check };
        let covered = |kind| cover.replace('@', &format!("{{'type':'{kind}'}}"));
        let without = |kind| format!("{{{}}}", covered(kind));
        let with = |kind, own| format!("{{{},'properties':{{'a':{{'type':'{own}'}}}}}}", covered(kind));
        check(&without("integer"), &with("integer", "number"), "", removed);
        check(&without("number"), &with("number", "integer"), added, "");
    }
    let other_pattern = "{'patternProperties':{'^b':{}},'properties':{'a':{'type':'null'}}}";
    check("{'patternProperties':{'^b':{}}}", other_pattern, "", "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL");
}

#[test]
fn required() {
    let with = |property, required| format!("{{'properties':{{'a':{property}}},'required':[{required}]}}");
    check(&with("{}", "'a'"), &with("{}", ""), "", "REQUIRED_ATTRIBUTE_ADDED");
    check(&with("{'default':1}", "'a'"), &with("{'default':1}", ""), "", "");
    check(&with("{}", "'b'"), &with("{}", ""), "", "");
    let optional = with("{'default':null}", "");
    let needed = with("{'default':null}", "'a'");
    check_as_written(&optional, &needed, "", "");
    check_modern(&optional, &needed, "REQUIRED_ATTRIBUTE_ADDED", "");
    let beside_ref = "{'$ref':'#','default':1}";
    check(&with(beside_ref, ""), &with(beside_ref, "'a'"), "REQUIRED_ATTRIBUTE_ADDED", "");
}

#[test]
fn additional_and_unevaluated() {
    for (kind, keyword, name, is_modern) in [
        ("'type':'object'", "additionalProperties", "ADDITIONAL_PROPERTIES", false),
        ("'type':'object'", "additionalProperties", "ADDITIONAL_PROPERTIES", true),
        ("'type':'object'", "unevaluatedProperties", "UNEVALUATED_PROPERTIES", true),
        ("'items':[{}]", "additionalItems", "ADDITIONAL_ITEMS", false),
        ("'prefixItems':[{}]", "items", "ADDITIONAL_ITEMS", true),
        ("'type':'array'", "unevaluatedItems", "UNEVALUATED_ITEMS", true),
    ] {
        let check = if is_modern { check_modern } else { check_as_written };
        let absent = format!("{{{kind}}}");
        let with = |value: &str| format!("{{{kind},'{keyword}':{value}}}");
        let removed = format!("{name}_REMOVED");
        let narrowed = format!("{name}_NARROWED");
        check(&with("false"), &absent, "", &removed);
        check(&with("false"), &with("{'type':'null'}"), "", &removed);
        check(&with("{'type':'null'}"), &absent, "", &narrowed);
        check(&with("{'type':'null'}"), &with("true"), "", &narrowed);
        check(&with("{'type':'integer'}"), &with("{'type':'number'}"), "", "TYPE_NARROWED");
    }
}

#[test]
fn upper_and_lower_limits() {
    for (kind, keywords, names) in [
        ("string", ["maxLength", "minLength"], ["MAX_LENGTH", "MIN_LENGTH"]),
        ("number", ["maximum", "minimum"], ["MAXIMUM", "MINIMUM"]),
        ("number", ["exclusiveMaximum", "exclusiveMinimum"], ["EXCLUSIVE_MAXIMUM", "EXCLUSIVE_MINIMUM"]),
        ("object", ["maxProperties", "minProperties"], ["MAX_PROPERTIES", "MIN_PROPERTIES"]),
        ("array", ["maxItems", "minItems"], ["MAX_ITEMS", "MIN_ITEMS"]),
    ] {
        let with = |side: usize, value| format!("{{'type':'{kind}','{}':{value}}}", keywords[side]);
        check(&with(0, 2), &with(0, 3), "", &format!("{}_DECREASED", names[0]));
        check(&with(1, 3), &with(1, 2), "", &format!("{}_INCREASED", names[1]));
        for (side, name) in names.iter().enumerate() {
            check(&with(side, 2), &format!("{{'type':'{kind}'}}"), "", &format!("{name}_ADDED"));
        }
    }
    check("{'maximum':1e2}", "{'maximum':100.0}", "", "");
    check("{'maximum':1}", "{'maximum':1e999999999}", "", "MAXIMUM_DECREASED");
    check_modern("{'contains':{},'maxContains':2}", "{'contains':{}}", "", "MAX_CONTAINS_ADDED");
    check_modern("{'contains':{},'minContains':2}", "{'contains':{}}", "", "MIN_CONTAINS_INCREASED");
}

#[test]
fn multiples_patterns_and_unique_items() {
    let multiple = |value| format!("{{'multipleOf':{value}}}");
    check(&multiple("2"), "{'type':'number'}", "", "MULTIPLE_OF_ADDED");
    for (larger, smaller) in [("6", "3"), ("0.3", "0.1"), ("1", "0.125"), ("1e999999999", "20"), ("100", "-2.5")] {
        check(&multiple(larger), &multiple(smaller), "", "MULTIPLE_OF_EXPANDED");
    }
    for (one, other) in [("6", "4"), ("1", "0.3"), ("10", "4")] {
        check(&multiple(one), &multiple(other), "MULTIPLE_OF_CHANGED", "MULTIPLE_OF_CHANGED");
    }
    check(&multiple("0.50"), &multiple("5e-1"), "", "");
    check("{'pattern':'a'}", "{'type':'string'}", "", "PATTERN_ADDED");
    check("{'pattern':'a'}", "{'pattern':'a|b'}", "PATTERN_CHANGED", "PATTERN_CHANGED");
    check("{'uniqueItems':true}", "{'uniqueItems':false}", "", "UNIQUE_ITEMS_ADDED");
}

#[test]
fn enums_and_constants() {
    check("{'enum':['a',null]}", "{'enum':[null,'b','a']}", "", "ENUM_ARRAY_NARROWED");
    check("{'enum':[1]}", "{'enum':['1']}", "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED");
    let typed = |values| format!("{{'type':'string','enum':[{values}]}}");
    check(&typed("'a'"), &typed("'a','b'"), "", "COMBINED_TYPE_SUBSCHEMAS_CHANGED");
    check("{'const':{'a':1,'b':2}}", "{'const':{'b':2,'a':1}}", "", "");
    check("{'const':null}", "{'const':0}", "ENUM_ARRAY_CHANGED", "ENUM_ARRAY_CHANGED");
}

#[test]
fn dependencies() {
    for (names, schemas) in [("dependencies", "dependencies"), ("dependentRequired", "dependentSchemas")] {
        let check = if names == schemas { check_as_written } else { check_modern };
        let with = |keyword, value| format!("{{'{keyword}':{{'a':{value}}}}}");
        check(&with(names, "['b']"), "{'type':'object'}", "", "DEPENDENCY_ARRAY_ADDED");
        check(&with(names, "['b','c']"), &with(names, "['c']"), "", "DEPENDENCY_ARRAY_EXTENDED");
        check(&with(names, "['b']"), &with(names, "['c']"), "DEPENDENCY_ARRAY_CHANGED", "DEPENDENCY_ARRAY_CHANGED");
        check(&with(schemas, "{}"), "{'type':'object'}", "", "DEPENDENCY_SCHEMA_ADDED");
        check(&with(schemas, "{'type':'object'}"), &with(schemas, "{}"), "", "TYPE_CHANGED");
    }
}

#[test]
fn items_and_tuples() {
    check("{'items':{'type':'integer'}}", "{'items':{'type':'number'}}", "", "TYPE_NARROWED");
    check("{'items':{'type':'null'}}", "{'type':'array'}", "", "SCHEMA_ADDED");
    for (tuple, rest) in [("items", "additionalItems"), ("prefixItems", "items")] {
        let check = if tuple == "items" { check_as_written } else { check_modern };
        let with = |more, others| format!("{{'{tuple}':[{{}}{more}],'{rest}':{others}}}");
        let integer = ",{'type':'integer'}";
        let number = ",{'type':'number'}";
        check(&with(integer, "true"), &with(number, "true"), "", "TYPE_NARROWED");
        check(&with("", "true"), &with(number, "true"), "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", "");
        check(&with("", "true"), &with(",{}", "true"), "", "");
        check(&with("", "false"), &with(number, "false"), "", "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL");
        check(&with("", "false"), &with(",false", "false"), "", "");
        let removed = "TYPE_NARROWED ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
        check(&with("", &integer[1..]), &with(number, &integer[1..]), "", removed);
        let added = "TYPE_NARROWED ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
        check(&with("", &number[1..]), &with(integer, &number[1..]), added, "");
    }
}

fn combined(keyword: &str, types: &[&str]) -> String {
    format!(
        "{{'{keyword}':[{}]}}",
        types.iter().map(|name| format!("{{'type':'{name}'}}")).collect::<Vec<_>>().join(",")
    )
}

#[test]
fn plain_and_combined() {
    let plain = "{'type':'integer'}";
    for keyword in ["allOf", "anyOf", "oneOf"] {
        check(plain, &combined(keyword, &["integer"]), "", "");
        check(plain, &combined(keyword, &["number"]), "", "TYPE_CHANGED");
    }
    check(plain, &combined("anyOf", &["null", "number"]), "", "TYPE_CHANGED");
    check(plain, &combined("oneOf", &["null", "integer"]), "", "TYPE_CHANGED");
    check(plain, "{'type':['null','integer']}", "", "TYPE_CHANGED");
    check(plain, &combined("allOf", &["null", "integer"]), "TYPE_CHANGED", "");
}

#[test]
fn combinations() {
    let one = &["null"];
    let two = &["null", "string"];
    let three = &["string", "array", "null"];
    for keyword in ["allOf", "oneOf"] {
        check(&combined(keyword, two), &combined("anyOf", two), "", "COMBINED_TYPE_CHANGED");
    }
    check(&combined("allOf", one), &combined("oneOf", one), "", "");
    check(&combined("allOf", one), &combined("oneOf", two), "", "COMBINED_TYPE_CHANGED");
    check(&combined("allOf", two), &combined("oneOf", one), "", "COMBINED_TYPE_CHANGED");
    for keyword in ["anyOf", "oneOf"] {
        check(&combined(keyword, two), &combined(keyword, three), "", "SUM_TYPE_NARROWED");
    }
    check(&combined("allOf", three), &combined("allOf", two), "", "PRODUCT_TYPE_EXTENDED");
    check(&combined("oneOf", &["null", "string", "null"]), &combined("oneOf", two), "", "");
    let changed = "COMBINED_TYPE_SUBSCHEMAS_CHANGED";
    check(&combined("oneOf", &["null", "integer"]), &combined("oneOf", &["number", "null"]), "", changed);
    // Each needs a partner of its own, even if it must take that of another.
    let lengths =
        |[a, b, c]: [u8; 3]| format!("{{'oneOf':[{{'maxLength':{a}}},{{'maxLength':{b}}},{{'maxLength':{c}}}]}}");
    check(&lengths([1, 3, 5]), &lengths([5, 4, 2]), "", changed);
    check(&lengths([1, 3, 5]), &lengths([6, 4, 2]), "", changed);
    check(&lengths([3, 4, 5]), &lengths([9, 2, 8]), changed, changed);
    let typed = "{'type':'string','enum':['a']}";
    let nullable = "{'anyOf':[{'type':'string','enum':['a']},{'type':'null'}]}";
    check_as_written(typed, nullable, changed, "COMBINED_TYPE_CHANGED");
    check_modern(typed, nullable, "", "COMBINED_TYPE_CHANGED");
}

#[test]
fn not_swaps_the_sides() {
    check("{'not':{'type':'number'}}", "{'not':{'type':'integer'}}", "", "NOT_TYPE_EXTENDED");
    check("{'not':{'not':{'type':'integer'}}}", "{'not':{'not':{'type':'number'}}}", "", "NOT_TYPE_EXTENDED");
}

#[test]
fn what_is_not_compared() {
    for members in [
        "'$id':'urn:@','title':'@','description':'@','default':'@','type':'string','format':'@'",
        "'if':{'type':'@'},'then':{'type':'@'},'else':{'type':'@'}",
        "'contains':{'type':'@'}",
        "'propertyNames':{'type':'@'},'patternProperties':{'a':{'type':'@'}}",
        "'definitions':{'a':{'type':'@'}}",
        "'type':'@','connect.type':'bytes'",
    ] {
        let with = |name| format!("{{{}}}", members.replace('@', name));
        check(&with("string"), &with("number"), "", "");
    }
}

#[test]
fn lenient_allows_changes_of_the_content_model() {
    let open = "{'type':'object'}";
    let closed = "{'additionalProperties':false}";
    for (old, new, expected) in [
        (open, "{'properties':{'a':{'type':'null'}}}", ""),
        (open, "{'properties':{'a':{'type':'null','default':null}},'required':['a']}", ""),
        (
            open,
            "{'properties':{'a':{'type':'null'}},'required':['a']}",
            "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
        ),
        ("{'properties':{'a':{}},'additionalProperties':false}", closed, ""),
        (open, closed, ""),
        (open, "{'additionalProperties':{'type':'null'}}", ""),
        ("{'additionalProperties':{'type':'string'}}", "{'properties':{'a':{'type':'null'}}}", "TYPE_CHANGED"),
        ("{'oneOf':[{'type':'object'}]}", "{'oneOf':[{'additionalProperties':false}]}", ""),
    ] {
        let one = schema(old);
        let other = schema(new);
        assert_eq!(changes_under(ComparisonPolicy::Lenient, &one, &other), expected, "{old} → {new}");
        assert_ne!(changes(&one, &other), "", "{old} → {new}");
    }
}

#[test]
fn references_are_followed_on_both_sides() {
    let chain = "{'$ref':'#/definitions/a','definitions':{'a':{'$ref':'#/definitions/b'},'b':{'type':'integer'}}}";
    check(chain, "{'type':'number'}", "", "TYPE_NARROWED");
    check(chain, &chain.replace("integer", "number"), "", "TYPE_NARROWED");
    let list = "{'properties':{'next':{'$ref':'#'},'value':{'type':'integer'}}}";
    check(list, &list.replace("integer", "number"), "", "TYPE_NARROWED");
    let unrolled = list.replace("{'$ref':'#'}", &list.replace("integer", "number"));
    check(list, &unrolled, "", "TYPE_NARROWED");
}

#[test]
fn what_relied_on_a_pair_that_does_not_fit_is_compared_again() {
    // The new `a` does not read the old one, but the other member does. `b` fits only while `a` is assumed to.
    let new = "{'properties':{'first':{'anyOf':[{'$ref':'#/definitions/a'},{}]},'second':{'$ref':'#/definitions/b'}},
        'definitions':{'a':{'properties':{'b':{'$ref':'#/definitions/b'},'z':{'type':'integer'}}},
                       'b':{'properties':{'a':{'$ref':'#/definitions/a'}}}}}";
    let old = new.replace("integer", "number").replace(",{}]", "]");
    assert_eq!(changes(&schema(&old), &schema(new)), "TYPE_NARROWED");
}

#[test]
fn findings_name_the_path_and_the_sides() {
    let old = schema("{'properties':{'a':{'items':[{'maxLength':2}]}}}");
    let new = schema("{'properties':{'a':{'items':[{'maxLength':1}]},'b':false}}");
    let described = |new: &JsonSchema| -> Vec<String> {
        let findings = new.reads(&old, ComparisonPolicy::Strict, &mut WorkBudget::default()).unwrap();
        findings.iter().map(|finding| finding.message(true)).collect()
    };
    let found = described(&new);
    let less = "at path '#/properties/a/items/0/maxLength' in the new schema is less than its value in the old schema";
    assert!(found[0].contains(less), "{found:?}");
    assert!(found[1].contains("at path '#/properties/b' which is missing in the old schema"), "{found:?}");
    assert!(described(&schema("false"))[0].contains("A type at path '#/' is different"));
}
