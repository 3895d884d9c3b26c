//! Tests of reading and writing JSON.

use proptest::prelude::*;

use super::*;

#[track_caller]
fn check(text: &str, expected: &str) {
    let found = Json::parse(text).map_or_else(|error| error.0, |value| value.to_string());
    assert!(found.ends_with(expected), "{found}");
}

#[test]
fn keys_keep_their_order_and_numbers_their_text() {
    check("\u{feff} {\"b\" : [1.10, -0, 1e2],\r\n\"a\":{ }, \"c\":[ ]}\n", r#"{"b":[1.10,-0,1e2],"a":{},"c":[]}"#);
    check(r#"{"a":1,"b":null,"a":2,"c":true,"a":false}"#, r#"{"a":false,"b":null,"c":true}"#);
}

#[test]
fn strings_are_escaped_as_jackson_does() {
    check(r#""\u00e9\/\u001f\u007f\b\f\n\r\t\"\\\ud83d\ude00""#, "\"é/\\u001F\u{7f}\\b\\f\\n\\r\\t\\\"\\\\😀\"");
    check(r#""\ud83d\u0041\ude00\ud83d""#, "\"\u{fffd}A\u{fffd}\u{fffd}\"");
}

#[test]
fn errors_name_the_place() {
    check("{\n\"é\": tru}", "line 2, column 6: expected a value, found 't'");
    check("[1,]", "expected a value, found ']'");
    check("{\"a\":1,}", "expected a key in double quotes, found '}'");
    check("[01]", "expected ',' or ']', found '1'");
    check("1.", "expected a digit, found end of input");
    check("\"a\nb\"", "found '\\n'");
    check("\"\\u12é\"", "found 'u'");
    check("1 /**/", "expected end of input, found '/'");
    check(&"1".repeat(1001), "more than 1000 characters in a number");
}

#[test]
fn comments_are_white_space_on_request() {
    assert_eq!(Json::parse_commented("/*é*/[1, // a\r2 /***/]//"), Json::parse("[1,2]"));
    assert!(Json::parse_commented("1 /*/").unwrap_err().0.ends_with("unterminated comment"));
}

#[test]
fn the_deepest_value_fits_on_an_ordinary_stack() {
    let work = || {
        for (open, close) in [("[", "]"), ("{\"a\":", "}")] {
            let nested = |depth| format!("{}1{}", open.repeat(depth), close.repeat(depth));
            let value = Json::parse(&nested(Json::DEPTH_MAX)).unwrap();
            let mut copy = value.clone();
            copy.sort_keys();
            assert!(copy == value && value.to_serde().is_ok());
            assert_eq!(value.to_string(), nested(Json::DEPTH_MAX));
            check(&nested(Json::DEPTH_MAX + 1), "more than 1000 levels of nested arrays and objects");
        }
    };
    std::thread::Builder::new().stack_size(3 << 19).spawn(work).unwrap().join().unwrap();
}

#[test]
fn large_values_are_read_or_refused() {
    let members: Vec<_> = (0..200_000).map(|at| format!("\"k{}\":{at}", at % 100_000)).collect();
    let value = Json::parse(&format!("{{{}}}", members.join(","))).unwrap();
    assert_eq!(value.as_object().unwrap().len(), 100_000);
    assert_eq!(value.as_object().unwrap()[7], ("k7".into(), Json::Number("100007".into())));
    check(&format!("[{}0]", "0,".repeat(Json::VALUES_MAX)), "more than 4000000 values");
}

#[test]
fn keys_are_sorted_by_utf16() {
    let mut value = Json::parse("[{\"\u{ff5e}\":1,\"😀\":{\"b\":1,\"B\":2}}]").unwrap();
    value.sort_keys();
    assert_eq!(value.to_string(), "[{\"😀\":{\"B\":2,\"b\":1},\"\u{ff5e}\":1}]");
}

#[test]
fn numbers_are_printed_as_in_java() {
    let decimals = "1.10=1.10 1e2=1E+2 -0=0 -0.0=0.0 100=100 -12.5e-1=-1.25 0.000001=0.000001 0.00000012=1.2E-7 \
        12.5e1=125 0e5=0E+5 0.0000000=0E-7 1e999999999=1E+999999999 1e-99999999999=1e-99999999999";
    let doubles = "0=0.0 -0=-0.0 1=1.0 100=100.0 1.25=1.25 9999999=9999999.0 1e7=1.0E7 0.001=0.001 0.5=0.5 \
        0.00012=1.2E-4 5e-324=4.9E-324 -1e999=-Infinity nan=NaN";
    let double = |text: &str, out: &mut String| java_double(text.parse::<f64>().unwrap(), out);
    for (cases, print) in [(decimals, java_number as fn(&str, &mut String)), (doubles, double)] {
        for (text, expected) in cases.split(' ').map(|case| case.split_once('=').unwrap()) {
            let mut out = String::new();
            print(text, &mut out);
            assert_eq!(out, expected);
        }
    }
    assert!(Json::Number("1e999".into()).to_serde().is_err());
}

proptest! {
    #[test]
    fn serde_json_agrees(text in r#"([\[\]{}:, "\\.-]|[0-2]|"a"|"é\\n"|null|true){0,8}"#, string in "(?s).{0,60}") {
        let theirs = serde_json::from_str::<serde_json::Value>(&text).ok();
        prop_assume!(!text.contains("-0"));
        prop_assert_eq!(Json::parse(&text).ok().map(|value| value.to_serde().unwrap()), theirs);
        let written = Json::String(string.clone()).to_string();
        prop_assert_eq!(&serde_json::from_str::<String>(&written).unwrap(), &string);
        prop_assert_eq!(Json::parse(&written), Ok(Json::String(string)));
    }
}
