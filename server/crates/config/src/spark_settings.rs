//! How a context's settings map to Spark's, and which of them are secret.
//!
//! In HOCON, `a.b = 1` replaces `a = true`, and the reverse. Spark has such pairs of keys, as
//! `spark.speculation` and `spark.speculation.quantile`, so for its settings both are kept, in any
//! order; `null` removes a key and all below it. Any other context setting that HOCON drops in this
//! way gets a warning.

use serde_json::{Map, Value};

/// What is shown in place of a secret. It is Spark's own text.
pub const MASK: &str = "*********(redacted)";
/// Everything below a longer path is masked.
const MASKED_PATH_BYTES_MAX: usize = 1024;
/// Short names of secrets that also occur inside harmless words.
const SECRET_WORDS: [&str; 4] = ["pwd", "pass", "authorization", "cookie"];
/// The paths of code and titles in a job's configuration, where a word such as `token` is ordinary.
const PROSE_PATHS: [&str; 3] = [".code", ".doyen.sql", ".doyen.statements"];

/// Short names of Spark's settings. `mem-per-node` is how spark-jobserver's README spells it.
const SHORT_NAMES: [(&str, &str); 3] = [
    ("num-cpu-cores", "spark.cores.max"),
    ("memory-per-node", "spark.executor.memory"),
    ("mem-per-node", "spark.executor.memory"),
];
/// Prefixes of settings, each with the prefix that Spark gets. Later ones win.
const PREFIXES: [(&str, &str); 4] = [
    ("launcher.spark.", "spark."),
    ("spark.", "spark."),
    ("hadoop.", "spark.hadoop."),
    ("passthrough.", ""),
];
/// Keys of the server's own file, should they come along in a context's settings.
const NOT_FOR_SPARK: [&str; 3] = [
    "spark.jobserver.",
    "spark.contexts.",
    "spark.context-settings.",
];

/// The Spark setting that a context's setting stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SparkKey {
    pub key: String,
    /// Of two spellings of one key, that with the higher rank wins.
    pub rank: usize,
}

/// `None` for a setting that does not go to Spark.
pub fn spark_key(path: &str) -> Option<SparkKey> {
    if NOT_FOR_SPARK.iter().any(|prefix| path.starts_with(prefix)) {
        return None;
    }
    let short = SHORT_NAMES
        .iter()
        .map(|(name, key)| (*name == path).then(|| (*key).to_owned()));
    let prefixed = PREFIXES
        .iter()
        .map(|(from, to)| path.strip_prefix(from).map(|rest| format!("{to}{rest}")));
    short
        .chain(prefixed)
        .enumerate()
        .find_map(|(rank, key)| Some(SparkKey { key: key?, rank }))
}

/// For a path in `spark.context-settings`, `spark.contexts.NAME` or a template: how many of its
/// parts lead to that block, and the dotted name of the setting.
pub fn context_setting(path: &[impl AsRef<str>]) -> Option<(usize, String)> {
    let path: Vec<&str> = path.iter().map(AsRef::as_ref).collect();
    let depth = match path.as_slice() {
        ["spark.context-settings", _, ..] => 1,
        ["spark", "context-settings", _, ..] => 2,
        ["spark", "contexts", _, _, ..] | ["doyen", "personal-contexts", "settings", _, ..] => 3,
        ["doyen", "spares", _, "settings", _, ..] => 4,
        _ => return None,
    };
    Some((depth, path[depth..].join(".")))
}

/// Whether the value of a setting of this name is likely to be a secret. A provider of
/// credentials is a class or a path, which the JVM may need from its start.
pub fn is_secret(key: &str) -> bool {
    const WORDS: [&str; 11] = [
        "secret",
        "password",
        "passwd",
        "passphrase",
        "apikey",
        "token",
        "accesskey",
        "accountkey",
        "privatekey",
        "encryption",
        "credential",
    ];
    let lower = key.to_ascii_lowercase();
    let joined = lower
        .replace(['.', '_', '-'], "")
        .replace("credentialsprovider", "")
        .replace("credentialprovider", "");
    // `spark.executorEnv.DB_PASS` and its like.
    let mut endings = ["_key", "_pass", "_pwd"].into_iter();
    let is_variable = lower.contains("env.") && endings.any(|ending| lower.ends_with(ending));
    // A variable or a pod's label that is mistaken for a secret may be refused or lose its effect.
    let is_plain = lower.starts_with("spark.")
        && !lower.starts_with("spark.kubernetes.")
        && !lower.contains("env.");
    is_variable
        || (is_plain && ends_like_a_secret(key))
        || lower.contains(".sas.")
        || WORDS.iter().any(|word| joined.contains(word))
}

/// The value with every secret masked, be it by its key or by its text, as in a JDBC URL.
pub fn masked(path: &str, value: &Value) -> Value {
    match value {
        // Each value below would repeat the search of this path.
        _ if path.len() > MASKED_PATH_BYTES_MAX => MASK.into(),
        Value::Object(map) => {
            let entry = |(key, value): (&String, &Value)| {
                (key.clone(), masked(&format!("{path}.{key}"), value))
            };
            Value::Object(map.iter().map(entry).collect::<Map<_, _>>())
        }
        Value::Array(items) => {
            let mut is_announced = false;
            let item = |item: &Value| {
                let text = item.as_str();
                let is_hidden = is_announced || text.is_some_and(is_secret_argument);
                // As in `password = x`.
                if !text.is_some_and(is_separator) {
                    is_announced = text.is_some_and(announces_secret);
                }
                match is_hidden {
                    true => Value::from(MASK),
                    false => masked(path, item),
                }
            };
            items.iter().map(item).collect()
        }
        _ if is_secret(path) || ends_like_a_secret(path) => MASK.into(),
        Value::String(text) if holds_secret(text) => MASK.into(),
        Value::String(text) if path.ends_with(".requirements") && has_http_login(text) => {
            MASK.into()
        }
        Value::String(text) if !is_prose(path) && may_hold_secret(text) => MASK.into(),
        other => other.clone(),
    }
}

/// The same for one text.
pub fn masked_text(path: &str, text: String) -> String {
    match masked(path, &Value::String(text)) {
        Value::String(shown) => shown,
        _ => MASK.to_owned(),
    }
}

fn is_prose(path: &str) -> bool {
    PROSE_PATHS.contains(&path) || path.ends_with(".spark.app.name")
}

/// Arguments have no common syntax, so any mention counts. The bare name of a long option has no
/// room for a value.
fn is_secret_argument(argument: &str) -> bool {
    let is_option = argument
        .strip_prefix("--")
        .is_some_and(|name| name.chars().all(is_in_name));
    !is_option && (mentions_secret(argument) || may_hold_login(argument))
}

/// As `user:password@`, whatever characters the password has, or the signature of a URL.
fn may_hold_login(text: &str) -> bool {
    let text = text.replace("\\/", "/");
    let has_login = |part: &str| {
        part.rsplit_once('@')
            .is_some_and(|(login, _)| login.contains(':') && !login.ends_with(':'))
    };
    let is_signed = ["?sig=", "&sig=", ";sig=", "u0026sig=", "Signature="]
        .iter()
        .any(|name| text.contains(name));
    is_signed || text.split("://").any(has_login)
}

/// Also one without a password: a token may stand in the place of the user.
fn has_http_login(text: &str) -> bool {
    let text = text.to_ascii_lowercase().replace("https://", "http://");
    let mut urls = text.split("http://").skip(1);
    urls.any(|url| {
        url.split('/')
            .next()
            .is_some_and(|authority| authority.contains('@'))
    })
}

/// Whether the next argument is the value of a secret, as after `--password`, `{"token":` or `Bearer`.
fn announces_secret(argument: &str) -> bool {
    let name = argument.trim_end_matches(['=', ':', ' ']);
    let is_option = name.starts_with('-') && !name.contains('=');
    let awaits_value = name.len() < argument.len();
    let is_name =
        is_option || awaits_value || name.trim_matches(['{', '"']).chars().all(is_in_name);
    is_name && mentions_secret(name) || name.ends_with("Bearer") || name == "Basic"
}

fn is_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// Whether any part of a text looks like the name of a secret.
fn mentions_secret(text: &str) -> bool {
    let is_name = |word: &str| {
        let mut names = SECRET_WORDS.into_iter().chain(["sas"]);
        names.any(|name| word.eq_ignore_ascii_case(name))
            || word.ends_with("Pass")
            || word.ends_with("Pwd")
    };
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric());
    is_secret(text) || text.contains("PRIVATE KEY") || words.any(is_name)
}

/// Whether a text mentions a secret and goes on, in any syntax: JSON, YAML, a header or a command
/// line. Names of classes and files do not count, nor lists of them.
///
/// It often errs, so it may hide a value but never causes a refusal or a warning.
pub fn may_hold_secret(text: &str) -> bool {
    let separator = text.rfind(|c: char| !is_in_name(c) && !matches!(c, '/' | ','));
    separator.is_some_and(|at| mentions_secret(&text[..at]))
}

fn ends_like_a_secret(path: &str) -> bool {
    let last = path.rsplit(['.', '_', '-']).next().unwrap_or(path);
    let mut names = SECRET_WORDS.into_iter();
    names.any(|name| last.eq_ignore_ascii_case(name))
}

/// As `password=…`, or as the login of a URL.
pub fn holds_secret(text: &str) -> bool {
    let has_login = text.split("://").skip(1).any(|rest| {
        let authority = rest.split('/').next().unwrap_or(rest);
        authority
            .split_once('@')
            .is_some_and(|(login, _)| login.contains(':'))
    });
    let assigned = text.rsplit_once('=').map_or("", |(before, _)| before);
    // `jdbc:oracle:thin:user/password@host`
    let oracle = text
        .strip_prefix("jdbc:oracle:")
        .and_then(|rest| rest.split_once('@'));
    has_login || oracle.is_some_and(|(login, _)| login.contains('/')) || is_secret(assigned)
}

fn is_separator(argument: &str) -> bool {
    !argument.chars().any(char::is_alphanumeric)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_spelling_names_its_spark_key() {
        for (path, key) in [
            ("num-cpu-cores", Some("spark.cores.max")),
            ("mem-per-node", Some("spark.executor.memory")),
            ("launcher.spark.driver.memory", Some("spark.driver.memory")),
            ("hadoop.fs.defaultFS", Some("spark.hadoop.fs.defaultFS")),
            ("passthrough.es.nodes", Some("es.nodes")),
            ("spark.jobserver.port", None),
            ("python.executable", None),
        ] {
            assert_eq!(spark_key(path).map(|found| found.key).as_deref(), key);
        }
    }

    #[test]
    fn secrets_are_recognised_by_name() {
        for (key, expected) in [
            ("spark.hadoop.fs.s3a.secret.key", true),
            ("spark.hadoop.fs.s3a.access.key", true),
            ("spark.hadoop.fs.azure.account.key.a.net", true),
            ("spark.hadoop.fs.azure.sas.data.a.net", true),
            ("spark.hadoop.fs.gs.auth.service.account.private.key", true),
            ("spark.hadoop.my.credentials", true),
            ("spark.hadoop.fs.s3a.aws.credentials.provider", false),
            (
                "spark.hadoop.hadoop.security.credential.provider.path",
                false,
            ),
            ("spark.executorEnv.DB_PASS", true),
            ("spark.llm.api-key", true),
            ("spark.db.pwd", true),
            ("spark.es.net.http.auth.pass", true),
            ("spark.http.header.Authorization", true),
            ("spark.cache.bypass", false),
            ("spark.executorEnv.SESSION_COOKIE", false),
            ("spark.kubernetes.driver.label.authorization", false),
            ("spark.job.partition_key", false),
            ("spark.executor.memory", false),
        ] {
            assert_eq!(is_secret(key), expected, "{key}");
        }
    }

    #[test]
    fn masks_keys_lists_and_urls() {
        let settings = json!({
            "db": {"password": 1234, "url": "jdbc:pg://h/d?user=a&password=b", "host": "h"},
            "mirrors": ["https://anna:pw@h/x", "https://h/a@b"],
            "args": ["--password", "a", "--db-pwd", "b", "--user", "c"],
            "headers": {"Authorization": "Bearer a", "bypass": "b"},
            "oracle": ["jdbc:oracle:thin:scott/pw@h:1521/x", "jdbc:oracle:thin:@//h/x"],
        });
        let expected = json!({
            "db": {"password": MASK, "url": MASK, "host": "h"},
            "mirrors": [MASK, "https://h/a@b"],
            "args": ["--password", MASK, "--db-pwd", MASK, "--user", "c"],
            "headers": {"Authorization": MASK, "bypass": "b"},
            "oracle": [MASK, "jdbc:oracle:thin:@//h/x"],
        });
        assert_eq!(masked("", &settings), expected);
    }

    /// Which of the arguments are shown, with `*` for a hidden one.
    fn shown(arguments: &[&str]) -> String {
        let shown = masked("", &json!({ "args": arguments }));
        let shown = shown["args"].as_array().unwrap().iter();
        let shown = shown.map(|argument| argument.as_str().unwrap().replace(MASK, "*"));
        shown.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn argument_with_secret_is_hidden() {
        for argument in [
            r#"{"password": "x"}"#,
            r#"{"value": "x", "name": "dbPwd"}"#,
            "db:\n  secret: x",
            "<password>x</password>",
            "Authorization: Bearer x",
            "Server=h;Uid=a;Pwd=x",
            "--api-key x",
            "--token:x",
            "-Ddb.pass=x",
            "password,x",
            "secret/x",
            "https://a.example/c?sv=1&amp;sig=x",
            "postgres://u:x/y@h/db",
            r#"{"url":"postgres:\/\/u:x@h\/db"}"#,
            "u:x@tcp(h:3306)/db",
            "-----BEGIN PRIVATE KEY-----x",
            "https://a.example/c?sv=1&sig=x",
        ] {
            let shown = shown(&["--config", argument]);
            assert_eq!(shown, "--config *", "{argument}");
        }
    }

    #[test]
    fn argument_after_secret_name_is_hidden() {
        for (arguments, expected) in [
            ("--password x --day 2", "--password * --day 2"),
            ("--dbPass -x y", "--dbPass * y"),
            ("-password x y", "* * y"),
            ("--password= x y", "* * y"),
            ("--set db.password x y", "--set * * y"),
            ("-H Authorization: x y", "-H * * y"),
            ("-H Authorization: Bearer x y", "-H * * * y"),
            (r#"--config {"password": "x"} y"#, "--config * * y"),
            ("-H Authorization:Bearer x y", "-H * * y"),
            ("password = x y", "* * * y"),
            ("password => x y", "* * * y"),
            ("--password  x y", "--password * * y"),
            ("--password = = x y", "--password * * * y"),
            (
                "--password -- , -> | ＝ \t x y",
                "--password * * * * * * * y",
            ),
            ("--day -- x", "--day -- x"),
            (r#"{"password" : "x"} y"#, "* * * y"),
            ("--use-token --password x y", "--use-token * * y"),
            ("--password=x y", "* y"),
            ("/in/tokens /out", "* /out"),
            (
                "abfss://c@a.example/d ann@example.org",
                "abfss://c@a.example/d ann@example.org",
            ),
            ("--bypass 1 --key id", "--bypass 1 --key id"),
        ] {
            assert_eq!(shown(&Vec::from_iter(arguments.split(' '))), expected);
        }
    }

    #[test]
    fn document_with_secret_is_masked() {
        for text in [r#"{"password": "x"}"#, "--token x", "Uid=a;Pwd=x"] {
            let settings = json!({"spark.etl.config": text, "job": {"code": text}});
            let expected = json!({"spark.etl.config": MASK, "job": {"code": MASK}});
            assert_eq!(masked("", &settings), expected);
        }
    }

    #[test]
    fn token_in_a_requirement_is_masked() {
        let login = "x @ git+https://t0k@host/r";
        let plain = "x @ git+https://host/r@v1";
        let config = json!({"requirements": [login, plain], "doyen.requirements": login});
        let expected = json!({"requirements": [MASK, plain], "doyen.requirements": MASK});
        assert_eq!(masked("", &config), expected);
    }

    #[test]
    fn names_and_code_are_not_masked() {
        let config = json!({
            "class": "com.acme.TokenCount",
            "file": "upload:tokenize.py",
            "files": "s3a://b/tokens/a.csv,b.csv",
            "conf": {"spark.app.name": "token count"},
            "doyen": {"sql": "SELECT token FROM t", "statements": "SELECT token FROM t"},
            "code": "def f(): pass\nf()",
        });
        assert_eq!(masked("", &config), config);
    }
}
