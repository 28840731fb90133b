//! Bodies and files that are read, and those that are refused.

use super::limits::{FILE_MAX, INCLUDE_DEPTH_MAX, INCLUDES_MAX, OBJECTS_MAX, VALUES_MAX};
use super::*;
use crate::parse_file;
use proptest::prelude::*;
use serde_json::json;

fn body(text: &str) -> Value {
    parse_untrusted(text).unwrap_or_else(|error| panic!("{text}\n{error}"))
}

fn refused(text: &str) -> String {
    match parse_untrusted(text) {
        Ok(value) => panic!("{text}\nwas read as {value}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn json_and_hocon_are_read() {
    for (text, value) in [
        ("", json!({})),
        (
            r#"{"a": [1, 2.5, null, true]}"#,
            json!({"a": [1, 2.5, null, true]}),
        ),
        (
            "input.string = a b c d a",
            json!({"input": {"string": "a b c d a"}}),
        ),
        (
            "a { b = 1 }, a.c = \"x\" # why\n",
            json!({"a": {"b": 1, "c": "x"}}),
        ),
        (
            "a = 1\na = {x = 1}\na = {y = 2}",
            json!({"a": {"x": 1, "y": 2}}),
        ),
        ("a = {x = 1}\na = 2\na = {y = 3}", json!({"a": {"y": 3}})),
        ("a = [1]\na += 2\na += 3", json!({"a": [1, 2, 3]})),
        (
            "a = ${b}\nb = ${c}x\nc = 1",
            json!({"a": "1x", "b": "1x", "c": 1}),
        ),
        ("p = a\np = ${p}\":b\"", json!({"p": "a:b"})),
        ("a = ${?none}\nb = [1, ${?none}, 2]", json!({"b": [1, 2]})),
        (
            "base {x = 1, y = 2}\na = ${base} {x = 3, z = ${a.y}}",
            json!({"base": {"x": 1, "y": 2}, "a": {"x": 3, "y": 2, "z": 2}}),
        ),
        (
            "foo : {a : {c : 1}}\nfoo : ${foo.a}\nfoo : {a : 2}",
            json!({"foo": {"a": 2, "c": 1}}),
        ),
        (
            "bar : {foo : 42, baz : ${bar.foo}}",
            json!({"bar": {"foo": 42, "baz": 42}}),
        ),
        (
            "a = [1] [2]\nb = ${a} [3]",
            json!({"a": [1, 2], "b": [1, 2, 3]}),
        ),
        (
            "n = 9007199254740993\nm = 1e3",
            json!({"n": 9_007_199_254_740_993_u64, "m": 1000.0}),
        ),
    ] {
        assert_eq!(body(text), value, "{text}");
    }
}

#[test]
fn deep_nesting_is_refused() {
    for (text, place) in [
        (format!("a = {}", "[".repeat(100_000)), "1:68"),
        ("a{".repeat(100_000), "1:128"),
        (format!("{} = 1", vec!["a"; DEPTH_MAX + 1].join(".")), "1:1"),
        (format!("{} = 1", vec!["a"; 40_000].join(".")), "1:1"),
        (
            format!("{{\"a\":{}{}}}", "[".repeat(64), "]".repeat(64)),
            "1:69",
        ),
    ] {
        let error = format!("{place}: keys and values are nested deeper than 64 levels");
        assert_eq!(refused(&text), error);
        assert_eq!(body_to_json(&text).unwrap_err().to_string(), error);
    }
}

#[test]
fn every_cycle_is_named() {
    let cycle = |place, name| format!("{place}: the substitution ${{{name}}} is part of a cycle");
    for (text, error) in [
        ("a = ${b}\nb = ${a}", cycle("1:5", "b")),
        ("a = ${b}\na = ${b}\nb = ${a}\nb = ${a}", cycle("2:5", "b")),
        ("a = {b = ${a}}", cycle("1:10", "a")),
        ("a = [${b}]\nb = [${a}]", cycle("1:6", "b")),
        ("a = [1]\na = [${a}]", cycle("2:6", "a")),
        ("a = ${?b}\nb = ${?a}", cycle("1:5", "b")),
        ("a = x ${b}\nb = y ${a}", cycle("1:7", "b")),
    ] {
        assert_eq!(refused(text), error, "{text}");
    }
    assert!(refused("a = ${a}").starts_with("1:5: cannot resolve ${a}: no such key"));
    assert!(refused("a = ${b.c}\nb = ${a}").ends_with("nested too deeply"));
}

#[test]
fn work_is_bounded() {
    let mut laughs = String::from("a0 = [x, x, x, x, x, x, x, x, x, x]\n");
    for n in 1..30 {
        let before = n - 1;
        laughs.push_str(&format!("a{n} = ${{a{before}}} ${{a{before}}}\n"));
    }
    assert!(refused(&laughs).ends_with("substitutions make the text too large"));

    let mut doubled = String::from("a = xxxxxxxxxxxxxxxx\n");
    doubled.push_str(&"a = ${a}${a}\n".repeat(40));
    assert!(refused(&doubled).ends_with("substitutions make the text too large"));

    let chain: String = (0..1_000)
        .map(|n| format!("a{n} = ${{a{}}}\n", n + 1))
        .collect();
    let error = refused(&format!("{chain}a1000 = 1"));
    assert!(
        error.ends_with("values and substitutions are nested too deeply"),
        "{error}"
    );

    let growing = "a = ${b}\nb = ${a.c} {}\nd = ${a.x}";
    assert!(parse_untrusted(growing).is_err());

    let values = |count: usize| format!("a = [{}]", "0,".repeat(count - 1));
    assert!(body_to_json(&values(VALUES_MAX)).is_ok());
    let error = body_to_json(&values(VALUES_MAX + 1))
        .unwrap_err()
        .to_string();
    assert!(error.ends_with("more than 600000 values"), "{error}");
    let large = "x".repeat(BODY_MAX + 1);
    assert_eq!(
        refused(&large),
        "the text has 1048577 bytes, at most 1048576 are allowed"
    );
}

/// An object takes up to 2 KiB of memory and three bytes of text.
#[test]
fn objects_are_counted_before_allocation() {
    let many = |one: &str, count: usize| format!("{{\"a\": [{}]}}", vec![one; count].join(","));
    let error = "the text has more than 50000 objects (each dot in a key makes one)";
    assert!(refused(&many("{}", OBJECTS_MAX + 1)).ends_with(error));
    let allowed = body(&many("{\"b\":0.5}", OBJECTS_MAX));
    assert_eq!(allowed["a"].as_array().map(Vec::len), Some(OBJECTS_MAX));

    let dotted = format!("{{{} = 1}}", vec!["a"; 51].join("."));
    assert!(refused(&many(&dotted, OBJECTS_MAX / 50)).ends_with(error));
    assert!(parse_untrusted(&many(&dotted, 100)).is_ok());
}

#[test]
fn allowed_chains_fit_the_stack() {
    let list = format!(
        "a = {}1{}",
        "[".repeat(DEPTH_MAX - 1),
        "]".repeat(DEPTH_MAX - 1)
    );
    assert!(parse_untrusted(&list).is_ok());
    let keys = format!("{} = 1", vec!["a"; DEPTH_MAX].join("."));
    assert!(parse_untrusted(&keys).is_ok());
    let chain: String = (0..90)
        .map(|n| format!("a{n} = ${{a{}}}\n", n + 1))
        .collect();
    assert_eq!(body(&format!("{chain}a90 = 7"))["a0"], json!(7));
    let appended = format!("a = []\n{}", "a += 1\n".repeat(5_000));
    assert_eq!(body(&appended)["a"].as_array().map(Vec::len), Some(5_000));
    let extended: String = (0..60)
        .map(|n| format!("a = ${{?a}} {{ k{n} = 1 }}\n"))
        .collect();
    assert_eq!(body(&extended)["a"].as_object().unwrap().len(), 60);
    // Each call of this chain passes through every kind of function of the resolver.
    let link = |n: usize| format!("a{n}.x = ${{a{}.x}}\n", n + 1);
    assert!(refused(&(0..1_000).map(link).collect::<String>()).ends_with("nested too deeply"));
}

/// Quadratic work on these shapes would take many minutes.
#[test]
fn large_odd_bodies_terminate() {
    let words = "x ".repeat(90_000);
    let dotted = vec!["a"; 60].join(".");
    let shapes = [
        format!("a = {words}"),
        format!("{words} = 1"),
        "\n".repeat(1_000_000),
        (0..24_000).map(|n| format!("a{n} = 1\n")).collect(),
        (0..8_000).map(|n| format!("{dotted}{n} = 1\n")).collect(),
        format!("{dotted} = {{x = ${{?{dotted}}}}}\n").repeat(1_000),
        format!("a = []\n{}", "a += 1\n".repeat(20_000)),
        format!("{} {{{}}}", "k".repeat(900_000), "a += 1\n".repeat(20_000)),
        format!("a = {{}}\n{}", "a = ${a} {x = ${?a.x}}\n".repeat(5_000)),
        format!(
            "a = \"{}\"\n{}",
            "x".repeat(500_000),
            "b = ${a}\n".repeat(9_000)
        ),
    ];
    for shape in shapes {
        if let Err(error) = parse_untrusted(&shape) {
            assert!(error.0.origin.is_some(), "{error}");
        }
    }
}

#[test]
fn body_sees_no_environment_or_files() {
    assert!(std::env::var("PATH").is_ok());
    assert_eq!(
        refused("a = ${PATH}"),
        "1:5: cannot resolve ${PATH}: no such key (the environment is not consulted)"
    );
    assert_eq!(body("a = ${?PATH}"), json!({}));
    for text in [
        "include \"/etc/passwd\"",
        "a { include file(\"/etc/passwd\") }",
    ] {
        assert!(
            refused(text).contains("`include` is not allowed here"),
            "{text}"
        );
    }
}

#[test]
fn syntax_errors_carry_line_and_column() {
    for (text, error) in [
        ("a = {", "1:5: this `{` is never closed"),
        (
            "in { day = 1 } }\ndry-run = true",
            "1:16: this `}` closes nothing",
        ),
        ("{a = 1}\n}", "2:1: this `}` closes nothing"),
        ("{a = 1}\nb = 2", "2:1: expected nothing after the `}`"),
        (
            "a = [\n1 }",
            "2:3: this `}` does not match the `[` on line 1",
        ),
        ("a = 1\nb = \"x", "2:5: unterminated string"),
        ("[1, 2]", "1:1: the text must be an object, not a list"),
        (
            "a = [1] {x = 1}",
            "1:9: a list and an object cannot be joined",
        ),
        ("a = [1] x", "1:9: a list and a string cannot be joined"),
        (
            "sql = SELECT * FROM t",
            "1:14: `*` is not allowed outside quotes: write the key or value in double quotes",
        ),
        (
            "a = s3a://bucket/key, n = 5",
            "1:8: `:` in a value: write the value in double quotes",
        ),
        ("{\"a\": 5 \"b\": 1}", "1:12: `:` in a value"),
        ("to = a, b", "1:9: this key has no value"),
        ("a = \"C:\\data\"", "1:8: invalid escape in a string"),
        (
            "a = \"\\ud83d\"",
            "1:6: this \\u escape is half of a surrogate pair",
        ),
        (
            "# comment\ra = 1\r",
            "1:10: a line ends with a carriage return alone",
        ),
        (
            "a = 1\rb = 2\r",
            "1:7: a line ends with a carriage return alone",
        ),
    ] {
        let found = refused(text);
        assert!(found.starts_with(error), "{text}: {found}");
    }
}

#[test]
fn numbers_stay_as_posted() {
    let numbers = "0.9452706955539223,1.10,1e3,-0.0,123456789012345678901234567890,1E+400";
    let expected = format!("{{\"a\":[{numbers}]}}");
    for text in [expected.clone(), format!("a = ${{?none}} [{numbers}]")] {
        assert_eq!(body_to_json(&text).unwrap(), expected);
    }
    let spelled = body_to_json("a = [007, -.5, 1., 1.e3, 00, -00.10]").unwrap();
    assert_eq!(spelled, r#"{"a":[7,-0.5,1.0,1.0e3,0,-0.10]}"#);
    let account = body_to_json("a = 00123456789012345678901").unwrap();
    assert_eq!(account, r#"{"a":"00123456789012345678901"}"#);
    let exact = body(&expected)["a"][0].as_f64().map(f64::to_bits);
    assert_eq!(exact, Some(0.945_270_695_553_922_3_f64.to_bits()));
}

/// A context's settings are stored as JSON, and its driver reads them with `serde_json`.
#[test]
fn a_double_survives_being_stored() {
    let stored = body("w = 0.9452706955539223").to_string();
    let read: Value = serde_json::from_str(&stored).unwrap();
    assert_eq!(read.to_string(), r#"{"w":0.9452706955539223}"#);
}

#[test]
fn json_is_sorted_and_merged() {
    for (text, json) in [
        (
            r#"{"b": [{"y": 1, "x": "\u00fc"}], "a": {}}"#,
            r#"{"a":{},"b":[{"x":"ü","y":1}]}"#,
        ),
        (
            r#"{"a": {"x": 1}, "b": 0, "a": {"y": 2}}"#,
            r#"{"a":{"x":1,"y":2},"b":0}"#,
        ),
    ] {
        assert_eq!(body_to_json(text).unwrap(), json);
    }
    let many = format!("{{\"a\":[{}{{}}]}}", "{},".repeat(2 * OBJECTS_MAX));
    assert!(body_to_json(&many).unwrap() == many, "JSON needs no tree");
}

/// Reads these bytes as `main.conf` in `folder`.
fn file(folder: &Path, bytes: impl AsRef<[u8]>) -> Result<Value, Fault> {
    let main = folder.join("main.conf");
    std::fs::write(&main, bytes).unwrap();
    let variables = [(
        WORKING_DIRECTORY.to_owned(),
        format!("{}/work", folder.display()),
    )];
    match parse_file(Some(&main), &[], &variables.into()) {
        Ok(document) => Ok(document.root.to_json()),
        Err((sources, fault)) => {
            let place = fault.origin.map(|at| sources.place(at)).unwrap_or_default();
            Err(Fault::whole(format!("{place}: {}", fault.message)))
        }
    }
}

#[test]
fn files_are_decoded_or_refused() {
    let folder = tempfile::tempdir().unwrap();
    let text = "# für das Labor\r\nto = \"Tromsø\"\r\n";
    let marked = format!("\u{feff}{text}");
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
    for bytes in [
        text.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
        utf16(text, u16::to_le_bytes),
        b"# f\xfcr das Labor\nto = \"Troms\xc3\xb8\"".to_vec(),
    ] {
        assert_eq!(file(folder.path(), bytes), Ok(json!({"to": "Tromsø"})));
    }
    for (bytes, place) in [
        (b"\nto = \"Troms\xf8\"".to_vec(), "2:12"),
        (b"\nto = Troms\xf8".to_vec(), "2:11"),
        (b"to = \"\"\"\n\xf8\"\"\"".to_vec(), "2:1"),
    ] {
        let error = file(folder.path(), bytes).unwrap_err().message;
        let expected = format!("main.conf:{place}: the text is not valid UTF-8");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn includes_are_limited() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    for n in 0..=INCLUDE_DEPTH_MAX {
        std::fs::write(
            folder.join(format!("{n}.conf")),
            format!("include \"{}\"", n + 1),
        )
        .unwrap();
    }
    std::fs::write(folder.join("empty.conf"), "").unwrap();
    std::fs::write(
        folder.join("half.conf"),
        format!("#{}", "x".repeat(FILE_MAX / 2)),
    )
    .unwrap();
    let times = |name: &str, count| format!("include \"{name}\"\n").repeat(count);
    for (fits, excess, error) in [
        (times("1", 1), times("0", 1), "nested deeper than 16 files"),
        (
            times("empty", INCLUDES_MAX),
            times("empty", INCLUDES_MAX + 1),
            "more than 1000 files",
        ),
        (times("half", 1), times("half", 2), "at most 4194304 bytes"),
    ] {
        assert_eq!(file(folder, fits), Ok(json!({})));
        let found = file(folder, excess).unwrap_err().message;
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn file_include_uses_working_directory() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::create_dir(folder.join("work")).unwrap();
    std::fs::write(folder.join("part.conf"), "from = beside").unwrap();
    let text = "include file(\"part.conf\")";
    assert_eq!(file(folder, text), Ok(json!({"from": "beside"})));
    std::fs::write(folder.join("work/part.conf"), "from = work").unwrap();
    assert_eq!(file(folder, text), Ok(json!({"from": "work"})));
}

#[test]
fn single_word_override_needs_no_quotes() {
    let read = |value: &str| {
        let document = parse_file(None, &[format!("a={value}")], &BTreeMap::new()).ok()?;
        Some(document.root.to_json()["a"].clone())
    };
    for word in [
        "local[2]",
        "local[*]",
        "spark://a:7077,b:7077",
        "host:2181",
        "/a@b",
    ] {
        assert_eq!(read(word), Some(json!(word)));
    }
    assert_eq!(read("2"), Some(json!(2)));
    assert_eq!(read("[2]"), Some(json!([2])));
    for broken in ["[2", "{b:1", "x:${y}", "1,b=[", "x\""] {
        assert_eq!(read(broken), None, "{broken}");
    }
}

#[test]
fn files_include_files_beside_them() {
    let folder = tempfile::tempdir().unwrap();
    let main = folder.path().join("main.conf");
    std::fs::write(
        folder.path().join("part.conf"),
        "x = 1\ny = ${x}\nz = ${HOUSE}",
    )
    .unwrap();
    std::fs::write(
        &main,
        "x = 9\nsub { include \"part\" }\ninclude \"none.conf\"",
    )
    .unwrap();
    let environment = BTreeMap::from([("HOUSE".to_owned(), "42".to_owned())]);
    let document = parse_file(Some(&main), &["sub.w=5".to_owned()], &environment).unwrap();
    assert_eq!(
        document.root.to_json(),
        json!({"x": 9, "sub": {"x": 1, "y": 1, "z": "42", "w": 5}})
    );
    let y = document.root.get(&["sub", "x"]).unwrap();
    assert!(document.sources.place(y.origin).ends_with("part.conf:1:5"));
    let w = document.root.get(&["sub", "w"]).unwrap();
    assert_eq!(document.sources.place(w.origin), "--set sub.w");
    assert_eq!(document.missing_includes.len(), 1);

    for (text, error) in [
        ("include \"main.conf\"", "includes itself"),
        ("include \"./main\"", "includes itself"),
        ("include \"http://localhost/a.conf\"", "only local files"),
        ("include classpath(\"site.conf\")", "no class path"),
        ("include required(\"none.conf\")", "does not exist"),
    ] {
        std::fs::write(&main, text).unwrap();
        let (_, fault) = parse_file(Some(&main), &[], &environment).unwrap_err();
        assert!(fault.message.contains(error), "{text}: {}", fault.message);
    }
}

proptest! {
    #[test]
    fn random_text_never_panics(text in any::<String>()) {
        let _ = parse_untrusted(&text);
    }

    #[test]
    fn text_of_hocon_pieces_never_panics(
        pieces in prop::collection::vec(
            prop_oneof![
                Just("a"), Just("b"), Just("a.b"), Just("="), Just("+="), Just(":"), Just("{"),
                Just("}"), Just("["), Just("]"), Just(","), Just("\n"), Just("${a}"), Just("${b}"),
                Just("${?a}"), Just("${a.b}"), Just("${b.a}"), Just("\""), Just("\"\"\""),
                Just("#"),
                Just("//"), Just(" "), Just("1"), Just("null"), Just("include"), Just("\\u12"),
            ],
            0..60,
        )
    ) {
        let _ = parse_untrusted(&pieces.concat());
    }
}
