//! Tests of the record codec.

use super::*;

#[test]
fn records_are_compact_and_keep_their_order_and_numbers() {
    let codec = codec(schema("{'required':['a']}"));
    assert_eq!(encode(&codec, "{ 'b': 1e2, 'a': [1.10, 'é'] }").unwrap(), r#"{"b":1e2,"a":[1.10,"é"]}"#);
    assert_eq!(["true", "false"].map(|text| encode(&super::codec(schema(text)), "1").is_ok()), [true, false]);
    let decode = |payload: &[u8]| {
        let mut text = String::new();
        codec.decode(payload, &[], &mut text, &mut WorkBudget::default()).map(|()| text).map_err(|why| why.0)
    };
    assert_eq!(decode(br#" {"b": 1.0} "#).unwrap(), r#"{"b":1.0}"#);
    assert_refused(decode(b"\"\xff\""), "not valid UTF-8");
    assert_refused(decode(b"1, 2"), "column");
}

#[test]
fn each_draft_has_its_keywords() {
    let tree = "{'$dynamicAnchor':'n','$ref':'t','maxItems':1,
        '$defs':{'t':{'$id':'t','$dynamicAnchor':'n','items':{'$dynamicRef':'#n'}}}}";
    for (text, valid, invalid, cause) in [
        (
            "{'properties':{'a':{'items':{'type':'null'}}}}",
            "{'a':[null]}",
            "{'a':[null,1]}",
            "#/a/1: the value is not of",
        ),
        ("{'required':['a','a'],'type':['object','object']}", "{'a':1}", "{}", "\"a\" is a required property"),
        ("{'items':[{'const':1}],'additionalItems':false}", "[1]", "[1,2]", "#/1"),
        ("{'dependencies':{'a':['b'],'b':{'required':['c']}}}", "{'c':1}", "{'b':1}", "\"c\" is a required"),
        ("{'oneOf':[{'type':'integer'},{'minimum':1}]}", "0", "1", "oneOf"),
        ("{'anyOf':[{'type':'null'}],'not':{'type':'string'}}", "null", "1", "anyOf"),
        ("{'if':{'minimum':1},'then':{'multipleOf':0.1},'else':false}", "1.3", "1.35", "multiple of 0.1"),
        ("{'$ref':'#/a','a':{'type':'string'},'maxLength':1}", "'ab'", "1", "not of type"),
        ("{'pattern':'^(?!a)'}", "'b'", "'a'", "does not match the pattern \"^(?!a)\""),
        ("{'patternProperties':{'^\\\\d':{}},'additionalProperties':false}", "{'1':1}", "{'١':1}", "not allowed"),
        ("{'uniqueItems':true}", "[1,'1',[[],1],[[1]],{'a':1}]", "[{'a':1,'b':2},{'b':2.0,'a':1}]", "duplicate"),
        ("{'format':'date'}", "'2024-02-29'", "'2023-02-29'", "date"),
        (&draft4("{'minimum':1,'exclusiveMinimum':true,'const':5}"), "2", "1", "minimum"),
        (&modern("{'$ref':'#/a','a':{'format':'date'},'maxLength':1}"), "'a'", "'ab'", "longer than"),
        (&modern("{'prefixItems':[{}],'items':{'type':'null'}}"), "[1,null]", "[1,1]", "#/1"),
        (&modern("{'anyOf':[{'properties':{'a':{}}}],'unevaluatedProperties':false}"), "{'a':1}", "{'b':1}", "'b'"),
        (&modern(tree), "[[1]]", "[[1,2]]", "#/0"),
    ] {
        let codec = codec(schema(text));
        assert_eq!(encode(&codec, valid).err(), None, "{text}");
        assert_refused(encode(&codec, invalid), cause);
    }
}

#[test]
fn a_schema_that_cannot_validate_still_reads() {
    for (text, cause) in [
        ("{'$ref':'#'}", "refers back to itself"),
        ("{'anyOf':[{'type':'null'},{'not':{'$ref':'#'}}]}", "refers back to itself"),
        ("{'maximum':1e999999999}", "too large"),
        ("{'multipleOf':0}", "multipleOf"),
        ("{'pattern':'(a{1000}){1000}'}", "too large"),
        ("{'$ref':'https://schemas.invalid/a.json'}", "is not in the schema"),
    ] {
        let codec = codec(parse_as(Strictness::Stored, text, &[]).unwrap());
        let mut out = String::new();
        assert_refused(encode(&codec, "1"), cause);
        codec.decode(b"1", &[], &mut out, &mut WorkBudget::default()).unwrap();
        assert_eq!(out, "1");
    }
    assert_refused(encode(&codec(schema("{'multipleOf':3}")), "1e999999999"), "1e999999999");
}
