//! Tests of Avro schemas and records. Test inputs use single quotes in place of JSON's double quotes.

use crate::json::Json;
use crate::{ComparisonPolicy, Incompatibility, ParsedSchema, ReferencedSchema, STACK_BYTES, SchemaError, SchemaType};
use crate::{Strictness, WorkBudget};

const ADDRESS: &str = "{'type':'record','name':'Address','namespace':'geo','fields':[{'name':'kind','type':\
    {'type':'enum','name':'Kind','symbols':['HOME']}}]}";

fn quoted(text: &str) -> String {
    text.replace('\'', "\"")
}

fn parse_with(text: &str, references: &[&str], strictness: Strictness) -> Result<ParsedSchema, SchemaError> {
    let texts: Vec<_> = references.iter().map(|text| quoted(text)).collect();
    let references: Vec<_> = texts.iter().map(|text| ReferencedSchema { name: "other", text }).collect();
    ParsedSchema::parse(SchemaType::Avro, &quoted(text), &references, strictness, &mut WorkBudget::default())
}

#[track_caller]
fn parse(text: &str) -> ParsedSchema {
    parse_with(text, &[], Strictness::New).unwrap()
}

fn print(schema: &ParsedSchema, normalize: bool) -> String {
    schema.print(normalize, &mut WorkBudget::default()).map_or_else(|error| error.0, |text| text.replace('"', "'"))
}

fn identity(schema: &ParsedSchema) -> String {
    schema.identity(&mut WorkBudget::default()).unwrap()
}

fn compare(reader: &str, writer: &str) -> Result<Vec<Incompatibility>, SchemaError> {
    parse(reader).reads(&parse(writer), ComparisonPolicy::Strict, &mut WorkBudget::default())
}

fn named(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

/// A record with the one field `f`, of which `rest` is the type and what follows it.
fn record(rest: &str) -> String {
    named("R", &format!("{{'name':'f','type':{rest}}}"))
}

fn encode(schema: &str, value: &str) -> Result<Vec<u8>, SchemaError> {
    let budget = &mut WorkBudget::default();
    let mut out = Vec::new();
    parse(schema).codec(budget)?.encode(&Json::parse(&quoted(value))?, &mut out, budget).map(|()| out)
}

fn decode(schema: &str, payload: &[u8]) -> Result<String, SchemaError> {
    let budget = &mut WorkBudget::default();
    let mut out = String::new();
    parse(schema).codec(budget)?.decode(payload, &[], &mut out, budget).map(|()| out.replace('"', "'"))
}

fn on_large_stack(work: fn()) {
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).unwrap().join().unwrap();
}

#[track_caller]
fn check_refusal<T>(result: Result<T, SchemaError>, expected: &str) {
    let error = result.err().expect("it was accepted").0;
    assert!(error.contains(expected) && error.len() < 1000, "{error}");
}

#[track_caller]
fn check_printed(text: &str, normalize: bool, expected: &str) {
    assert_eq!(print(&parse(text), normalize), expected);
    assert_eq!(print(&parse_with(expected, &[], Strictness::Stored).unwrap(), normalize), expected);
}

#[track_caller]
fn check_reads(reader: &str, writer: &str, expected: &str) {
    let found: Vec<_> = compare(reader, writer).unwrap().iter().map(|one| one.error_type).collect();
    assert_eq!(found.join(" "), expected, "{reader} reads {writer}");
}

#[test]
fn schemas_are_printed_as_java_does() {
    check_printed(" {'type':'string','doc':'lost'} ", false, "'string'");
    check_printed("{'z':1e2,'type':'int','a':[-0,1.10]}", false, "{'type':'int','z':100.0,'a':[0,1.1]}");
    check_printed(
        "{'aliases':['a.Old','b.Old'],'x':1,'fields':[{'y':2,'aliases':['g'],'order':'IGNORE','default':'X','doc':'d',\
         'type':{'default':'X','symbols':['X'],'name':'a.E','type':'enum'},'name':'f'},\
         {'name':'h','order':'ascending','type':['a.E','a.R',{'size':2,'type':'fixed','name':'F','namespace':''}]}],\
         'doc':'D','name':'a.R','type':'record'}",
        false,
        "{'type':'record','name':'R','namespace':'a','doc':'D','fields':[{'name':'f','type':{'type':'enum','name':'E',\
         'symbols':['X'],'default':'X'},'doc':'d','default':'X','order':'ignore','aliases':['g'],'y':2},{'name':'h',\
         'type':['E','R',{'type':'fixed','name':'F','namespace':'','size':2}]}],'x':1,'aliases':['Old','b.Old']}",
    );
    check_printed(&record("'float','default':'1.5'"), false, &record("'float','default':1.5"));
    check_printed(&record("'double','default':'NaN'"), false, &record("'double','default':'NaN'"));
    let fixed = "{'type':'fixed','name':'F','size':1}";
    let printed = format!("[{{'type':'map','values':{fixed}}},'F']");
    check_printed(&format!("[{{'type':'map','values':'F'}},{fixed}]"), false, &printed);
    check_printed(&format!("[{{'type':'map','values':{fixed}}},{fixed}]"), false, &printed);
}

#[test]
fn saved_files_give_the_same_as_clean_ones() {
    let saved = "\u{feff}/* Größe */\r\n{'type':'fixed', // 大\r\n\t'name':'F','doc':'Gr\\u00f6ße 😀','size':1}\r\n";
    check_printed(saved, false, "{'type':'fixed','name':'F','doc':'Größe 😀','size':1}");
}

#[test]
fn a_stored_text_means_the_same_types() {
    let bare = "{'type':'fixed','name':'R','namespace':'','size':1}";
    let text = named("a.R", &format!("{{'name':'f','type':[{bare},'a.R']}}"));
    assert!(print(&parse(&text), false).contains("'size':1},'a.R']"));
    let early = named("a.S", "{'name':'f','type':'R'}");
    let text = format!("[{{'type':'map','values':'a.R'}},{bare},{early},{}]", named("a.R", ""));
    assert_eq!(
        print(&parse(&text), false),
        "type name R is ambiguous: it could also refer to a.R. Give the type a namespace"
    );
}

#[test]
fn normalising_sorts_and_respells() {
    let check = |text: &str, expected: &str| check_printed(&record(text), true, &record(expected));
    check("'int','b':{'y':1,'x':2},'a':0,'aliases':['h','g']", "'int','aliases':['g','h'],'a':0,'b':{'x':2,'y':1}");
    check("{'type':'int','a':1,'logicalType':'date'}", "{'type':'int','logicalType':'date','a':1}");
    check("{'type':'long','logicalType':'date','a':1}", "{'type':'long','a':1,'logicalType':'date'}");
    check(
        "{'type':'bytes','a':1,'scale':0,'precision':4,'logicalType':'decimal'}",
        "{'type':'bytes','logicalType':'decimal','precision':4,'a':1,'scale':0}",
    );
    check("['double','null'],'default':1", "['double','null'],'default':1.0");
    check("'float','default':3.14159265358979", "'float','default':3.1415927");
    check("['null','string'],'default':'lost'", "['null','string']");
    check("{'type':'error','name':'E','doc':'','fields':[]}", &named("E", ""));
}

#[test]
fn referenced_types_are_named_unless_resolved() {
    let schema = parse_with(&record("'geo.Address'"), &[ADDRESS], Strictness::New).unwrap();
    assert_eq!(print(&schema, false), record("'geo.Address'"));
    let format = |name| schema.formatted(name, &mut WorkBudget::default()).unwrap();
    assert_eq!((format("resolved"), format("serialized")), (Some(quoted(&record(ADDRESS))), None));
    assert_eq!(identity(&schema), identity(&parse(&record(ADDRESS))));
    assert!(schema.has_field("f") && !schema.has_field("kind"));
    assert_eq!((schema.record_name(&[]), parse("'int'").record_name(&[])), (Some("R".into()), None));

    let inner = print(&parse_with("'geo.Kind'", &[ADDRESS], Strictness::New).unwrap(), false);
    assert_eq!(inner, "{'type':'enum','name':'Kind','namespace':'geo','symbols':['HOME']}");
    assert!(parse_with(&inner, &[ADDRESS], Strictness::New).is_ok());
    let cycle = [named("A", "{'name':'f','type':'B'}"), named("B", "{'name':'f','type':'A'}")];
    assert_eq!(print(&parse_with("'A'", &[&cycle[0], &cycle[1]], Strictness::Stored).unwrap(), false), "'A'");
    check_refusal(parse_with(&cycle[1], &[&cycle[0]], Strictness::Stored), "in a reference: Undefined schema: B");
    let odd = "[{'type':'fixed','name':'F','size':1,'z':1e999,'a':0}]";
    let repeated = print(&parse_with("'F'", &[odd], Strictness::New).unwrap(), true);
    assert!(parse_with(&repeated, &[odd], Strictness::New).is_ok());
    check_refusal(parse_with("'int'", &["{"], Strictness::New), "in reference other: invalid JSON");
}

#[test]
fn identity_ignores_only_spelling() {
    let of = |rest: &str| identity(&parse(&record(rest)));
    let base = of("'int','a':1,'b':2,'aliases':['x','y']");
    assert_eq!(base, of("{'type':'int'},'aliases':['y','x'],'b':2,'a':1"));
    for more in ["'doc':'d'", "'default':0", "'order':'ignore'", "'a':1.0", "'aliases':['x']"] {
        assert_ne!(base, of(&format!("'int','a':1,'b':2,'aliases':['x','y'],{more}")));
    }
}

#[test]
fn names_and_defaults_are_checked_only_in_new_schemas() {
    let inner = named("S", "{'name':'a','type':'int'},{'name':'b','type':'int','default':1}");
    for (text, expected) in [
        (named("a-b", ""), "Illegal character in: a-b"),
        (named("a-b.R", ""), "Illegal character in: a-b"),
        (named("R", "{'name':'1st','type':'int'}"), "Illegal initial character: 1st"),
        ("{'type':'enum','name':'E','symbols':['a-b']}".into(), "Illegal character in: a-b"),
        (record("'int','default':2147483648"), "Invalid default for field f: 2147483648 not a int"),
        (record("['null','int'],'default':'null'"), "Invalid default"),
        (record(&format!("{inner},'default':{{'b':1}}")), "Invalid default"),
        (record(&named("a.S", "{'name':'f','type':'R'}")), "Undefined schema: a.R"),
    ] {
        check_refusal(parse_with(&text, &[], Strictness::New), expected);
        assert!(parse_with(&text, &[], Strictness::Stored).is_ok(), "{text}");
    }
    parse(&record("['null','int'],'default':1"));
    parse(&record(&format!("{inner},'default':{{'a':1}}")));
    parse("{'type':'int','logicalType':'unheard-of'}");
}

#[test]
fn what_cannot_be_understood_is_refused() {
    for (text, expected) in [
        ("'Nothing'".into(), "Undefined schema: Nothing"),
        ("{'type':{'type':'int'}}".into(), "No type"),
        ("['int',['long']]".into(), "Nested union"),
        ("['int',{'type':'int','a':1}]".into(), "Duplicate in union: int"),
        ("{'type':'fixed','name':'F','size':-1}".into(), "Invalid or no size"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'B'}".into(), "default is not one of its symbols: B"),
        (named("int", ""), "named after primitives"),
        (named("R", "{'name':'f','type':'int'},{'name':'f','type':'int'}"), "Duplicate field in record R: f"),
        (record(&named("R", "")), "Can't redefine: R"),
        (format!("{{'doc':'{}'}}", "é".repeat(5000)), "No type"),
    ] {
        check_refusal(parse_with(&text, &[], Strictness::Stored), expected);
    }
}

#[test]
fn primitives_are_promoted() {
    let promotions = "int>long int>float int>double long>float long>double float>double string>bytes bytes>string";
    let all = ["null", "boolean", "int", "long", "float", "double", "string", "bytes"];
    for (writer, reader) in all.iter().flat_map(|writer| all.map(|reader| (*writer, reader))) {
        let fits = writer == reader || promotions.contains(&format!("{writer}>{reader}"));
        check_reads(&format!("'{reader}'"), &format!("'{writer}'"), if fits { "" } else { "TYPE_MISMATCH" });
    }
    let decimal = |scale| format!("{{'type':'bytes','logicalType':'decimal','precision':9,'scale':{scale}}}");
    check_reads(&record(&format!("{},'doc':'d','order':'ignore'", decimal(2))), &record(&decimal(4)), "");
}

#[test]
fn names_match_without_namespace_or_by_alias() {
    let renamed = "{'type':'record','name':'a.New','aliases':['Old'],'fields':[]}";
    check_reads(&named("a.R", ""), &named("b.R", ""), "");
    check_reads(renamed, &named("a.Old", ""), "");
    check_reads(renamed, &named("b.Old", ""), "NAME_MISMATCH");
    check_reads(&named("a.Old", ""), renamed, "NAME_MISMATCH");
}

#[test]
fn a_field_is_written_or_has_a_default() {
    let empty = named("R", "");
    check_reads(&empty, &record("'int'"), "");
    check_reads(&record("['null','int'],'default':null"), &empty, "");
    check_reads(&record("['null','int']"), &empty, "READER_FIELD_MISSING_DEFAULT_VALUE");
    check_reads(&record("'int','default':1"), &record("'long'"), "TYPE_MISMATCH");
    check_reads(&record("'long','aliases':['g']"), &named("R", "{'name':'g','type':'int'}"), "");
    let both = named("R", "{'name':'f','type':'int'},{'name':'g','type':'int'}");
    check_reads(&record("'int','aliases':['g']"), &both, "AMBIGUOUS_FIELD_ALIAS");
}

#[test]
fn enums_fixed_arrays_maps_and_unions_are_compared() {
    let symbols = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    check_reads(&symbols("['B','A']"), &symbols("['A']"), "");
    check_reads(&symbols("['A']"), &symbols("['A','B']"), "MISSING_ENUM_SYMBOLS");
    check_reads(&symbols("['A'],'default':'A'"), &symbols("['A','B']"), "");
    let fixed = |name, size| format!("{{'type':'fixed','name':'{name}','size':{size}}}");
    check_reads(&fixed("F", 1), &fixed("G", 2), "NAME_MISMATCH FIXED_SIZE_MISMATCH");
    for open in ["{'type':'array','items':", "{'type':'map','values':"] {
        check_reads(&format!("{open}'long'}}"), &format!("{open}'int'}}"), "");
        check_reads(&format!("{open}'int'}}"), &format!("{open}'long'}}"), "TYPE_MISMATCH");
    }
    check_reads("['null','long']", "'int'", "");
    check_reads("'double'", "['int','float']", "");
    check_reads("'int'", "['null','int']", "TYPE_MISMATCH");
    check_reads("['null','int']", "'long'", "MISSING_UNION_BRANCH");
    check_reads("['null','int']", "['int','string','null']", "MISSING_UNION_BRANCH");
}

#[test]
fn named_and_recursive_types_are_followed() {
    let list = |kind| named("L", &format!("{{'name':'next','type':['null','L']}},{{'name':'v','type':'{kind}'}}"));
    check_reads(&list("long"), &list("int"), "");
    check_reads(&list("int"), &list("long"), "TYPE_MISMATCH");
    let twice = |kind| named("O", &format!("{{'name':'a','type':[{}]}},{{'name':'b','type':'R'}}", record(kind)));
    check_reads(&twice("'int'"), &twice("'string'"), "MISSING_UNION_BRANCH TYPE_MISMATCH");
    check_reads(&named("O", &format!("{{'name':'b','type':{}}}", record("'int'"))), &twice("'int'"), "");
}

#[test]
fn messages_are_worded_as_by_confluent() {
    let message = |reader: &str, writer: &str, is_new| compare(reader, writer).unwrap()[0].message(is_new);
    assert_eq!(
        message(&record("'int'"), &named("R", ""), true),
        "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'f' at path '/fields/0' in the new \
         schema has no default value and is missing in the old schema', additionalInfo:'f'}"
    );
    assert_eq!(
        message(&record("'int'"), &record("['int','null']"), false),
        "{errorType:'TYPE_MISMATCH', description:'The type (path '/fields/0/type/1') of a field in the old schema does \
         not match with the new schema', additionalInfo:'reader type: INT not compatible with writer type: NULL'}"
    );
    let fields: Vec<_> = (0..500).map(|at| format!("{{'name':'f{at}','type':'int'}}")).collect();
    assert_eq!(compare(&named("R", &fields.join(",")), &named("R", "")).unwrap().len(), Incompatibility::COUNT_MAX);
}

/// Records of which each holds the one before it, and the first `leaf`.
fn chain(length: usize, leaf: &str) -> Vec<String> {
    let link = |at: usize| if at == 0 { format!("'{leaf}'") } else { format!("['null','T{}']", at - 1) };
    (0..length).map(|at| named(&format!("T{at}"), &format!("{{'name':'f','type':{}}}", link(at)))).collect()
}

#[test]
fn long_chains_are_followed_or_refused() {
    on_large_stack(|| {
        for (length, is_followed) in [(5_000, true), (50_000, false)] {
            // The writer lacks `all`, so the comparison enters the chain at its end.
            let text = |key: &str, leaf| {
                let all =
                    format!("{{'name':'{key}','type':['null',{}],'default':null}}", chain(length, leaf).join(","));
                named("R", &format!("{all},{{'name':'last','type':'T{}'}}", length - 1))
            };
            let reader = text("all", "int");
            let writer = text("others", "string");
            assert_eq!(print(&parse(&reader), false), reader);
            match is_followed {
                true => check_reads(&reader, &writer, "MISSING_UNION_BRANCH"),
                false => check_refusal(compare(&reader, &writer), "more than 10000 levels deep"),
            }
            let backwards = parse(&format!("[{}]", Vec::from_iter(chain(length, "int").into_iter().rev()).join(",")));
            assert!(print(&backwards, false).contains("levels"));
        }
        let backwards = parse(&format!("[{}]", Vec::from_iter(chain(300, "int").into_iter().rev()).join(",")));
        assert!(print(&backwards, false).starts_with("the schema is too deeply nested after inlining each type"));
        check_refusal(parse_with(&record("'R','default':{}"), &[], Strictness::New), "levels deep");
    });
}

/// Sixty levels of two records, each of which holds both of the level below, twice.
fn doubling(leaf: &str, default: &str) -> String {
    let level = |at: usize, space| {
        let below = if at == 0 { format!("'{leaf}'") } else { format!("['a.T{0}','b.T{0}']{default}", at - 1) };
        named(&format!("{space}.T{at}"), &format!("{{'name':'x','type':{below}}},{{'name':'y','type':{below}}}"))
    };
    format!("[{}]", Vec::from_iter((0..60).flat_map(|at| [level(at, "a"), level(at, "b")])).join(","))
}

#[test]
fn types_are_never_expanded() {
    check_reads(&doubling("long", ""), &doubling("int", ""), "");
    assert_eq!(compare(&doubling("int", ""), &doubling("long", "")).unwrap().len(), Incompatibility::COUNT_MAX);
    assert!(identity(&parse(&doubling("int", ""))).len() < 20_000);
    let defaults = quoted(&doubling("int','doc':'','default':0,'z':'", ",'default':{}"));
    let parsed = ParsedSchema::parse(SchemaType::Avro, &defaults, &[], Strictness::New, &mut WorkBudget::new(100_000));
    check_refusal(parsed, "more than 100000 steps");
    let wide = format!("[{}]", chain(1000, "int").join(","));
    check_reads(&wide, &wide, "");
}

#[test]
fn records_are_encoded_and_decoded() {
    let cases: [(&str, &str, &[u8]); 11] = [
        ("'null'", "null", b""),
        ("'boolean'", "true", b"\x01"),
        ("'int'", "-65", b"\x81\x01"),
        ("'long'", "-9223372036854775808", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ("'float'", "0.10000000149011612", b"\xcd\xcc\xcc\x3d"),
        ("'double'", "'-Infinity'", b"\0\0\0\0\0\0\xf0\xff"),
        ("'bytes'", "'\\u0000ÿ'", b"\x00\xff"),
        (&record("'bytes'"), "{'f':'ÿ'}", b"\x02\xff"),
        (
            "{'type':'map','values':{'type':'array','items':'string'}}",
            "{'é':['a'],'':[]}",
            b"\x04\x04\xc3\xa9\x02\x02a\0\0\0\0",
        ),
        (&record("['null','R']"), "{'f':{'R':{'f':null}}}", b"\x02\x00"),
        (&format!("['int',{ADDRESS}]"), "{'geo.Address':{'kind':'HOME'}}", b"\x02\x00"),
    ];
    for (schema, value, payload) in cases {
        assert_eq!(encode(schema, value).unwrap(), payload, "{schema}");
        assert_eq!(decode(schema, payload).unwrap(), value);
    }
    assert_eq!(decode("{'type':'array','items':'int'}", b"\x01\x02\x02\x02\x04\x00").unwrap(), "[1,2]");
}

#[test]
fn values_must_fit() {
    let two =
        named("R", "{'name':'a','type':'int','aliases':['old']},{'name':'b','type':['null','int'],'default':null}");
    assert_eq!(encode(&two, "{'b':{'int':2e0},'old':1,'more':0}").unwrap(), b"\x02\x02\x04");
    check_refusal(encode(&two, "{'a':1}"), "Expected field name not found: b");
    check_refusal(encode(&two, "{'a':1,'more':0,'b':null}"), "Unknown field more");
    check_refusal(encode(&two, "{'a':1,'b':2}"), "at /b: Expected start-union. Got 2: a union value must be null or");
    check_refusal(encode(&two, "{'a':1,'b':{'long':2}}"), "Unknown union branch long");
    check_refusal(encode(&two, "{'a':1,'b':{'int':2147483648}}"), "at /b/int: Expected int");
    check_refusal(encode(&two, "null"), "Expected R. Got null");
    check_refusal(encode("'long'", "9223372036854775808"), "Expected long");
    check_refusal(encode("'bytes'", "'€'"), "U+0000 to U+00FF");
    check_refusal(encode("{'type':'fixed','name':'F','size':2}", "'a'"), "fixed length 2, but got 1");
    check_refusal(encode(ADDRESS, "{'kind':'WORK'}"), "Unknown symbol in enum WORK");
}

#[test]
fn hostile_payloads_are_refused() {
    on_large_stack(|| {
        let huge = b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01";
        check_refusal(decode("{'type':'array','items':'null'}", huge), "bytes when converted to JSON");
        check_refusal(decode("'string'", huge), "at byte 10: unexpected end of record");
        check_refusal(decode("'string'", b"\x01"), "negative");
        check_refusal(decode("'int'", huge), "too large for an int");
        check_refusal(decode("'long'", &[0x80; 11]), "longer than 10 bytes");
        check_refusal(decode("['null']", b"\x02"), "branch index 1 is out of range (count: 1)");
        check_refusal(decode(&record("'R'"), b""), "1000 or more levels deep");
        check_refusal(decode(&record("['null','R']"), &[2; 100_000]), "1000 or more levels deep");
    });
}
