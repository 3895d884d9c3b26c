//! Tests of which schemas are accepted, how they are printed, and how a `$ref` resolves.

use super::*;
use crate::json_schema::pattern::SchemaPattern;
use crate::json_schema::pattern_syntax::translate;

#[test]
fn printing_keeps_the_order_and_normalising_sorts() {
    let parsed = schema("{ 'title' : 'Größe',\r\n 'properties': {'b': {'minimum':1e2, 'default':1.10}, 'a':true} }");
    let print = |normalize| parsed.print(normalize, &mut WorkBudget::default()).unwrap().replace('"', "'");
    assert_eq!(print(false), "{'title':'Größe','properties':{'b':{'minimum':1E+2,'default':1.10},'a':true}}");
    assert_eq!(print(true), "{'properties':{'a':true,'b':{'default':1.10,'minimum':1E+2}},'title':'Größe'}");
    let identity = |schema: &JsonSchema| schema.identity(&mut WorkBudget::default()).unwrap();
    assert_eq!(identity(&parsed), identity(&schema(&print(false))));
    assert_ne!(identity(&parsed), identity(&schema(&print(true))));
    assert_eq!((parsed.record_name(&[]).as_deref(), schema("true").record_name(&[])), (Some("Größe"), None));
    assert_eq!((parsed.has_field("a"), parsed.has_field("title")), (true, false));
}

#[test]
fn a_new_schema_is_refused_where_a_stored_one_is_understood() {
    for (text, cause) in [
        ("{'properties':{'a':{'type':'text'}}}", "#/properties/a: unknown type \"text\""),
        ("{'type':['string',1]}", "type must be"),
        ("{'required':true}", "required must be an array of strings"),
        ("{'properties':[]}", "properties must be an object"),
        ("{'items':1}", "#/items: a schema must be"),
        ("{'oneOf':[{},'a']}", "#/oneOf/1: a schema must be"),
        ("{'maxLength':'1'}", "maxLength must be an integer"),
        ("{'exclusiveMinimum':true}", "exclusiveMinimum must be a number"),
        ("{'multipleOf':0.0}", "multipleOf must be a number other than 0"),
        ("{'description':null}", "description must be a string"),
        ("{'enum':'a'}", "enum must be an array"),
        ("{'pattern':'(a'}", "unclosed group"),
        ("{'patternProperties':{'*':{}}}", "nothing to repeat"),
        ("{'$ref':'#/definitions/a'}", "is not in the schema or its references"),
        ("{'$ref':'https://schemas.invalid/a.json'}", "URLs are not fetched"),
        ("{'$ref':'file:///schemas/a.json'}", "URLs are not fetched"),
    ] {
        for text in [text.to_owned(), modern(text)] {
            assert_refused(parse(&text), cause);
            let stored = parse_as(Strictness::Stored, &text, &[]).unwrap();
            assert_eq!(changes(&stored, &stored), "", "{text}");
        }
    }
    assert_refused(parse("[]"), "must be an object");
    assert_refused(parse(&draft4("{'exclusiveMinimum':1}")), "a boolean in JSON Schema draft 4");
    assert_refused(parse(&modern("{'$defs':{'unused':{'type':'text'}}}")), "#/$defs/unused");
    assert_refused(parse_as(Strictness::New, "{}", &[("a.json", "{")]), "in reference a.json");
}

#[test]
fn what_confluent_accepts_is_accepted() {
    for text in [
        "true",
        "{'unknown':{'type':'text'},'$schema':'https://schemas.invalid/draft'}",
        "{'definitions':{'unused':{'type':'text'}}}",
        "{'properties':{'a':{'$ref':'#','type':'text'}}}",
        "{'anyOf':[],'enum':[],'required':['a','a'],'minLength':-1}",
        "{'$ref':'#'}",
        &draft4("{'minimum':1,'exclusiveMinimum':true,'properties':{'id':'urn:a'}}"),
    ] {
        assert_eq!(changes(&schema(text), &schema(text)), "", "{text}");
    }
}

/// Asserts that the property `p` ends at an integer, for the comparison and for records.
#[track_caller]
fn assert_leads_to_integer(text: &str, references: &[(&str, &str)]) {
    let parsed = parse_as(Strictness::New, text, references).unwrap_or_else(|why| panic!("{text}: {why}"));
    assert_eq!(changes(&schema("{'properties':{'p':{'type':'number'}}}"), &parsed), "TYPE_NARROWED", "{text}");
    let codec = codec(parsed);
    assert_eq!((encode(&codec, "{'p':1}").err(), encode(&codec, "{'p':1.5}").is_ok()), (None, false), "{text}");
}

#[test]
fn a_ref_leads_into_its_document() {
    for (reference, members) in [
        ("#/definitions/a~1b~0%20c", "'definitions':{'a/b~ c':{'type':'integer'}}"),
        ("#/$defs/a", "'definitions':{'a':{'type':'integer'}}"),
        ("#/list/1", "'list':[{},{'type':'integer'}]"),
        ("#a", "'definitions':{'x':{'$id':'#a','type':'integer'}}"),
        ("#a", "'$defs':{'default':{'$anchor':'a','type':'integer'}}"),
        ("urn:a#/x", "'$id':'urn:a','x':{'type':'integer'}"),
        ("../b/c.json", "'$id':'http://h.invalid/a/r.json','$defs':{'x':{'$id':'/b/c.json','type':'integer'}}"),
        ("c.json", "'$defs':{'x':{'$id':'c.json','$ref':'#/$defs/y','$defs':{'y':{'type':'integer'}}}}"),
    ] {
        let text = format!("{{'properties':{{'p':{{'$ref':'{reference}'}}}},{members}}}");
        assert_leads_to_integer(&text, &[]);
        assert_leads_to_integer(&modern(&text), &[]);
    }
    assert_leads_to_integer(&draft4("{'properties':{'p':{'$ref':'#a'}},'x':{'id':'#a','type':'integer'}}"), &[]);
}

#[test]
fn a_ref_leads_into_references_by_their_names() {
    let integer = "{'type':'integer'}";
    let holder = "{'definitions':{'a':{'$ref':'#/b'}},'b':{'type':'integer'}}";
    for (reference, references) in [
        ("a.json", &[("a.json", integer)][..]),
        ("./a.json#", &[("a.json", integer)]),
        ("my type", &[("./my type", integer)]),
        ("a.json#/definitions/a", &[("a.json", holder)]),
        ("a.json#/b", &[("a.json#/b", integer)]),
        ("https://h.invalid/a#/b", &[("https://h.invalid/a", holder)]),
        ("urn:a", &[("other", "{'$id':'urn:a','type':'integer'}")]),
        ("d/a.json", &[("d/b.json", integer), ("d/a.json", "{'$ref':'b.json'}")]),
        ("d/a.json", &[("b.json", integer), ("d/a.json", "{'$id':'https://h.invalid/a','$ref':'b.json'}")]),
    ] {
        for id in ["", "'$id':'https://h.invalid/x/root.json',"] {
            let text = format!("{{{id}'properties':{{'p':{{'$ref':'{reference}'}}}}}}");
            assert_leads_to_integer(&text, references);
            assert_leads_to_integer(&modern(&text), references);
        }
    }
}

#[test]
fn meta_schemas_are_built_in() {
    for draft in
        ["draft-04/schema#", "draft-06/schema", "draft-07/schema#", "draft/2019-09/schema", "draft/2020-12/schema"]
    {
        for scheme in ["http", "https"] {
            let text = format!("{{'$ref':'{scheme}://json-schema.org/{draft}'}}");
            for parsed in [schema(&text), schema(&modern(&text))] {
                assert_eq!(changes(&parsed, &parsed), "", "{text}");
                let codec = codec(parsed);
                assert_eq!(encode(&codec, "{'type':'null'}").err(), None, "{text}");
                assert_refused(encode(&codec, "{'type':1}"), "#/type");
            }
        }
    }
}

#[test]
fn patterns_are_those_of_java() {
    for (pattern, found, not_found) in [
        (r"^(?!admin)\w+$", "alice", "admin"),
        (r"(?<=a)b(?<!c)", "ab", "cb"),
        (r"^\d\D\s\S$", "1a b", "١a b"),
        (r"^[\w-.]+$", "a-b.c", "a/b"),
        (r"^[^\W_]+$", "ab1", "a_b"),
        (r"^[]a-z&&[^x]~-]+$", "]b", "x"),
        (r"^\p{Alnum}\P{L}\pL\p{IsLatin}$", "a1éż", "é1éż"),
        (r"^\Qa.[\E+}]\/\0101\x41\u0041\cJ$", "a.[[}]/AAA\n", "ax[}]/AAA\n"),
        (r"^\uD83D\uDE00[\u0020-\uDBFF]$", "😀a", "😀\t"),
        (r"(?i)^(?<name>a)\k<name>(b)\2$", "aaBB", "abbb"),
        ("(?x) ^ a {2,} # many\n b++ $", "aab", "a ab"),
        (r"^(?s:.){1,2}?\b", "\na", ""),
    ] {
        let budget = &mut WorkBudget::default();
        let compiled = SchemaPattern::new(pattern, budget).unwrap();
        assert_eq!(
            (compiled.is_found(found, budget), compiled.is_found(not_found, budget)),
            (Ok(true), Ok(false)),
            "{pattern}"
        );
    }
    for pattern in [r"\p{InBasicLatin}", r"\p{javaLowerCase}", "a{1000000000}", "^*", r"\7", "a{2}{3}", ""] {
        assert!(translate(pattern).is_ok(), "{pattern}");
    }
    for pattern in
        ["a)", "[a", "[]", "[z-a]", r"[a-\d]", "a**", "a{", "^{.*}$", "a{2,1}", "\\", r"\y", r"\p{Foo}", "(?P<a>b)"]
    {
        assert!(translate(pattern).is_err(), "{pattern}");
    }
}

proptest::proptest! {
    #[test]
    fn no_pattern_panics(pattern in r"[\\()\[\]{}?*+^$|<>=!&,#é QEkpux012-]{0,12}") {
        let budget = &mut WorkBudget::default();
        if let Err(why) = SchemaPattern::new(&pattern, budget).and_then(|compiled| compiled.is_found("é0", budget)) {
            assert!(why.0.contains("cannot evaluate pattern") || budget.is_used_up(), "{why}");
        }
    }
}
