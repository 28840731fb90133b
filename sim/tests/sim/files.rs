//! Schedules and suites as people write and save them: clear names, line ends and encodings.

use doyen_sim::run::suite::{Suite, read_schedule, schedule_files};
use doyen_sim::schedule::format::{read, write};
use std::path::Path;

const RELEASED: &str = r#"format = 1
rules = 1
name = "names"
story = """
Two lines,
one with a café.
"""
seed = 1
settings.beat = "150ms"
settings.store-call = "900ms"
servers = [
  { name = "s1" },
]
workload = [
  { at = "2s", of = "s1", ask = "create-context", context = "c1" },
  { at = "3s", of = "s1", ask = "submit", context = "c1", job = "j1", lasts = "1s" },
]
faults = [
  { at = "4s", kind = "cut", topology = { isolate = ["s1"] } },
  { at = "5s", kind = "at-act", target = "s1", act = "commit", nth = 1, what = "lose-answer" },
  { at = "6s", kind = "at-act", target = "s1", act = "commit", nth = 1, what = "never" },
  { at = "7s", kind = "at-act", target = "s1", act = "commit", nth = 1, what = "act-late" },
  { at = "8s", kind = "at-act", target = "s1", act = "commit", nth = 1, what = "stamp-leaps" },
  { at = "9s", kind = "stamp-step", millis = 5 },
  { at = "10s", kind = "store-away" },
  { at = "11s", kind = "answers-lost", permille = 5 },
]
"#;

const SUITE: &str = "name = \"café\"\nengine = \"madsim\"\n[profile]\n\
    asks = { least = 1, most = 2 }\nweights.cut = 3\nweights.found-again = 4\n\
    settings.detection = \"4s\"\n";

/// Each released name above, and its clear one.
const CLEAR: [(&str, &str); 22] = [
    ("settings.beat", "settings.heartbeat-interval"),
    ("settings.store-call", "settings.store-timeout"),
    ("settings.detection", "settings.unreachable-after"),
    (" of =", " server ="),
    (" ask =", " request ="),
    (" lasts =", " duration ="),
    (" act =", " operation ="),
    (" what =", " action ="),
    ("\"cut\"", "\"partition\""),
    ("at-act", "crash-point"),
    ("lose-answer", "lose-response"),
    ("\"never\"", "\"lose-request\""),
    ("act-late", "delay"),
    ("stamp-leaps", "store-clock-jumps"),
    ("stamp-step", "store-clock-step"),
    ("store-away", "store-unavailable"),
    ("answers-lost", "responses-lost"),
    ("engine", "backend"),
    ("asks", "requests"),
    ("least = 1, most", "min = 1, max"),
    ("weights.cut", "weights.partition"),
    ("found-again", "bootstrap-again"),
];

fn with_clear_names(text: &str) -> String {
    let replace = |text: String, (released, clear): &(&str, &str)| text.replace(released, clear);
    CLEAR.iter().fold(text.to_owned(), replace)
}

fn saved<T>(bytes: &[u8], read: fn(&Path) -> Result<T, String>) -> Result<T, String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("file.toml");
    std::fs::write(&file, bytes).unwrap();
    read(&file)
}

fn suite(bytes: &[u8]) -> String {
    format!("{:?}", saved(bytes, Suite::read).unwrap())
}

/// Schedules are written with the released ones.
#[test]
fn clear_names_equal_released_names() {
    for (released, _) in CLEAR {
        let is_used = RELEASED.contains(released) || SUITE.contains(released);
        assert!(is_used, "{released}");
    }
    let clear = read("clear.toml", &with_clear_names(RELEASED)).unwrap();
    assert_eq!(clear, read("released.toml", RELEASED).unwrap());
    assert_eq!(write(&clear).unwrap(), RELEASED);
    let clear = with_clear_names(SUITE);
    assert_eq!(suite(clear.as_bytes()), suite(SUITE.as_bytes()));
}

#[test]
fn errors_keep_the_spelling() {
    let clear = with_clear_names(RELEASED);
    for (text, old, new, expected) in [
        (
            RELEASED,
            "of = \"s1\"",
            "of = \"s9\"",
            ":15: `workload[0].of`",
        ),
        (
            &clear,
            "server = \"s1\"",
            "server = \"s9\"",
            ":15: `workload[0].server`",
        ),
        (
            &clear,
            "duration = \"1s\"",
            "duration = \"1x\"",
            "`duration`: `1x` is not a time",
        ),
        (
            &clear,
            "\"150ms\"",
            "7",
            ":9: `settings.heartbeat-interval`",
        ),
        (
            &clear,
            "seed = 1",
            "seed = 1\nsettings.beat = \"1s\"",
            "and `beat` mean the same",
        ),
    ] {
        let error = read("bad.toml", &text.replacen(old, new, 1)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

fn variants(text: &str) -> [Vec<u8>; 5] {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    [
        text.replace('\n', "\r\n").into(),
        text.replace('\n', "\r").into(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
        windows.into(),
    ]
}

#[test]
fn encodings_and_line_ends() {
    let plain = read("plain.toml", RELEASED).unwrap();
    for bytes in variants(RELEASED) {
        assert_eq!(saved(&bytes, read_schedule).unwrap(), plain);
    }
    for bytes in variants(SUITE) {
        assert_eq!(suite(&bytes), suite(SUITE.as_bytes()));
    }
}

#[test]
fn unreadable_file_gets_its_cause() {
    for (bytes, cause) in [
        (
            b"\n\nname = \"caf\xe9\"".to_vec(),
            "line 3 is not valid UTF-8",
        ),
        (
            utf16("name = \"a\"", u16::to_le_bytes),
            "save the file as UTF-8",
        ),
        (b"\xff\xfea".to_vec(), "not valid UTF-16"),
        ("```toml\nname = \"a\"".into(), "a Markdown code fence"),
        ("\nname = “a”".into(), "U+201C, a typographic quote"),
        ("name\u{a0}= \"a\"".into(), "U+00A0, a special space"),
    ] {
        let errors = [
            saved(&bytes, Suite::read).err(),
            saved(&bytes, read_schedule).err(),
        ];
        for error in errors.map(Option::unwrap) {
            assert!(
                error.contains("file.toml") && error.contains(cause),
                "{error}"
            );
        }
    }
}

#[test]
fn empty_suite_is_refused() {
    for text in ["", "\n \n", "\u{feff}", "# to do\n"] {
        let error = saved(text.as_bytes(), Suite::read).unwrap_err();
        assert!(error.contains("the suite is empty"), "{error}");
    }
}

#[test]
fn upper_case_extension_in_corpus() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["A.TOML", "b.toml", "c.txt"] {
        std::fs::write(folder.path().join(name), RELEASED).unwrap();
    }
    assert_eq!(schedule_files(folder.path()).unwrap().len(), 2);
}
