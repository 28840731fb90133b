//! What holds on every version of Spark. All checks share one context, whose limit is 8 MiB.

use super::{SPARK_SOON, SqlServers, refused};
use doyen_tests::fixtures::SOON;
use doyen_tests::http::Call;
use doyen_tests::wait;
use serde_json::{Value, json};

/// An expression, and its value in JSON and in CSV.
#[rustfmt::skip]
const VALUES: &[(&str, &str, &str)] = &[
    ("null", "null", ""),
    ("''", r#""""#, r#""""#),
    (r#"'a,"é😀"\n'"#, r#""a,\"é😀\"\n""#, "\"a,\"\"é😀\"\"\n\""),
    ("true", "true", "true"),
    ("-128Y", "-128", "-128"),
    ("9223372036854775807L", "9223372036854775807", "9223372036854775807"),
    ("0.1F", "0.1", "0.1"),
    ("0.30000000000000004D", "0.30000000000000004", "0.30000000000000004"),
    ("double('nan')", r#""NaN""#, "NaN"),
    ("float('-inf')", r#""-Infinity""#, "-Infinity"),
    ("-1234567890123456789012345678.0123456780BD",
        r#""-1234567890123456789012345678.0123456780""#, "-1234567890123456789012345678.0123456780"),
    ("0.05BD", r#""0.05""#, "0.05"),
    ("x'00ff'", r#""AP8=""#, "AP8="),
    ("date'-0044-03-15'", r#""-0044-03-15""#, "-0044-03-15"),
    ("timestamp'1969-12-31 23:59:59.999999+01:00'",
        r#""1969-12-31T22:59:59.999999Z""#, "1969-12-31T22:59:59.999999Z"),
    ("timestamp_ntz'+12345-01-02 03:04:05'", r#""+12345-01-02T03:04:05""#, "+12345-01-02T03:04:05"),
    ("interval '-1 00:00:01.5' day to second", r#""-PT86401.500000S""#, "-PT86401.500000S"),
    ("interval '1-2' year to month", r#""INTERVAL '1-2' YEAR TO MONTH""#, "INTERVAL '1-2' YEAR TO MONTH"),
    ("array(make_interval(0, 1, 0, 2))", r#"["1 months 2 days"]"#, r#""[""1 months 2 days""]""#),
    ("array(array(), array(1.5, null), null)", r#"[[],["1.5",null],null]"#, r#""[[],[""1.5"",null],null]""#),
    ("array(null)", "[null]", "[null]"),
    ("array(named_struct('a', 1), null)", r#"[{"a":1},null]"#, r#""[{""a"":1},null]""#),
    ("map('k', map(1, null))", r#"{"k":[[1,null]]}"#, r#""{""k"":[[1,null]]}""#),
    ("map(named_struct('a', 1), 2)", r#"[[{"a":1},2]]"#, r#""[[{""a"":1},2]]""#),
];

pub(super) async fn values(site: &SqlServers) {
    let columns: Vec<String> = VALUES.iter().map(|row| format!("{} as a", row.0)).collect();
    let json: Vec<&str> = VALUES.iter().map(|row| row.1).collect();
    let csv: Vec<&str> = VALUES.iter().map(|row| row.2).collect();
    let header = vec!["a"; VALUES.len()].join(",");
    // Without a Spark job, and with one.
    for from in ["", "from range(1)"] {
        let id = site
            .run(format!("select {} {from}", columns.join(",")))
            .await;
        let text = site.read(&id, "").await.text();
        let rows = format!("\"rowCount\":1,\"rows\":[\n[{}]\n]}}\n", json.join(","));
        assert!(text.ends_with(&rows), "{text}\n{rows}");
        assert!(text.contains(r#""type":"decimal(38,10)""#), "{text}");
        let text = site.read(&id, "format=csv").await.text();
        assert_eq!(text, format!("{header}\n{}\n", csv.join(",")));
        assert_eq!(site.objects(&id).len(), 0, "it fits into the job's record");
    }

    let id = site.run("select 'x' as s, array(1) as l where false").await;
    let columns = json!([{"name": "s", "type": "string"}, {"name": "l", "type": "array<int>"}]);
    let empty = json!({"columns": columns, "rowCount": 0, "rows": []});
    assert_eq!(site.read(&id, "").await.json(), empty);
    let id = site.run("drop view if exists absent").await;
    let none = json!({"columns": [], "rowCount": 0, "rows": []});
    assert_eq!(site.read(&id, "").await.json(), none);

    let id = site.run("select '=1+1' as `@a`, -1 as n").await;
    let sheet = site.read(&id, "format=spreadsheet").await.text();
    assert_eq!(sheet, "\u{feff}'@a,n\r\n'=1+1,-1\r\n");
    site.user.write("vectors", "1 1:0.5 3:2\n");
    let vectors = format!(
        "create temp view v using libsvm options (path '{}', numFeatures '3'); select features from v",
        site.user.path("vectors")
    );
    let stored = json!({"type": 0, "size": 3, "indices": [0, 2], "values": [0.5, 2.0]});
    assert_eq!(site.rows(vectors).await, json!([[stored]]));
    let twice = "select named_struct('a', 1, 'a', 2) as s";
    site.fails(twice, &["column s", "two fields named a"]).await;
    let latin = "select 'a', map(1, 2), array(string(x'ff')) as bad, 'b'";
    let id = site.run(latin).await;
    let words = "column bad has a string that is not UTF-8";
    refused(&site.read(&id, "").await, 500, words);
}

pub(super) async fn parameters(site: &SqlServers) {
    let body = r#"{
        "sql": "select :s, ':s', :big, :huge, :exact, :none, :day + 1, :at, :bytes from range(9) limit :n",
        "parameters": {
            "s": "'; drop table t; -- ${env:HOME} \\ :n", "n": 1, "big": 9007199254740993,
            "huge": 123456789012345678901234567890, "exact": 0.10, "none": null,
            "day": {"type": "date", "value": "2024-02-28"},
            "at": {"type": "timestamp", "value": "2024-01-01 00:00:00.000001+02:00"},
            "bytes": {"type": "binary", "value": "AP8="}
        }
    }"#;
    #[rustfmt::skip]
    let row = json!([
        "'; drop table t; -- ${env:HOME} \\ :n", ":s", 9_007_199_254_740_993_u64,
        "123456789012345678901234567890", "0.10", null, "2024-02-29",
        "2023-12-31T22:00:00.000001Z", "AP8=",
    ]);
    assert_eq!(site.rows(body).await, json!([row]));

    // Written into the text, -1 would begin a comment, and this hour occurs twice in Berlin.
    let at = json!({"type": "timestamp", "value": "2024-10-27T02:30:00+01:00"});
    let parameters = json!({"ñ": -1, "at": at});
    let select = "select 5-:`ñ`, :at";
    for sql in [select, &format!("set time zone 'Europe/Berlin'; {select}")] {
        let rows = site.rows(json!({"sql": sql, "parameters": parameters}));
        assert_eq!(rows.await, json!([[6, "2024-10-27T01:30:00Z"]]), "{sql}");
    }

    let with = |value: Value| json!({"sql": "select :a", "parameters": {"a": value}});
    for (kind, value, words) in [
        ("date", "01/02/2024", "a is no date"),
        ("timestamp", "2024-01-01T00:00:00", "with its offset"),
        (
            "timestamp_ntz",
            "2024-01-01T00:00:00.0000001",
            "microseconds",
        ),
        ("decimal", "1e999999999", "38 digits"),
        ("money", "1", "expected one of"),
    ] {
        let reply = site.post(with(json!({"type": kind, "value": value}))).await;
        refused(&reply, 400, words);
    }
    let misspelt = json!({"sql": "select :a", "parameters": {"b": 1}});
    site.fails(misspelt, &["UNBOUND_SQL_PARAMETER"]).await;
}

/// Unlike `spark.sql`, a script may have comments around a setting.
pub(super) async fn comments_in_settings(site: &SqlServers) {
    let script = "set a=x--y -- it's; not run\n; set b=/p/*\n--last\n; set c=1 /* one; */; \
                  select '${a}', '${b}', '${c}'--end";
    assert_eq!(site.rows(script).await, json!([["x--y", "/p/*", "1"]]));
}

pub(super) async fn statements(site: &SqlServers) {
    let create = "create global temp view made as select 1;";
    let typo = format!("{create}\n-- a comment\nselect 1,\n  2 + ) 3;\nselect 3");
    let words = [
        "statement 2 of 3, line 4",
        "no statement ran",
        "PARSE_SYNTAX_ERROR",
    ];
    site.fails(typo, &words).await;
    // It would fail at its first statement if that had run before.
    let unknown = format!("{create}\nselect absent;\nselect 3");
    let words = [
        "statement 2 of 3, line 2",
        "statement 1 has run",
        "`absent`",
    ];
    site.fails(unknown, &words).await;
    assert_eq!(site.rows("table global_temp.made").await, json!([[1]]));

    let script = "set name = own;; create temp view ${name} as /* ; /* ; */ ; */ \
        select /*+ coalesce(1) */ '😀;\\';' as `;`, r'\\' as b, \";\" as c; -- ;'\n\
        select * from range(2); select * from own; -- the end";
    let job = site.ended(script, "FINISHED").await;
    let warning =
        "statement 3 (line 2) returned 2 rows; only the rows of the last statement are kept";
    assert_eq!(job["result"]["warnings"], json!([warning]));
    let rows = site.read(job["jobId"].as_str().unwrap(), "").await.json();
    assert_eq!(rows["rows"], json!([["😀;';", "\\", ";"]]));
    site.fails("table own", &["TABLE_OR_VIEW_NOT_FOUND"]).await;
    assert_eq!(site.rows("select '${name}'").await, json!([[""]]));

    for (sql, words) in [
        ("-- nothing\n;", "has no statement"),
        ("select 1;\n/* open; select 2", "line 2 has no */"),
    ] {
        refused(&site.post(sql).await, 400, words);
    }
    let no_query = [
        ("cp", "file:/absent.jar"),
        ("mainClass", "doyen:sql"),
        ("context", "sql"),
    ];
    let reply = site.api.submit(&no_query, &json!({})).await.unwrap();
    refused(&reply, 400, "the job has no query");
}

/// Pages of a result of several pieces and partitions, and what becomes of a damaged piece.
pub(super) async fn pieces(site: &SqlServers) {
    let sorted = "select id, repeat('x', 200) from range(0, 20000, 1, 3) order by -id";
    let id = site.run(sorted).await;
    let all = site.read(&id, "").await.json()["rows"].take();
    let ids = all.as_array().unwrap().iter().map(|row| row[0].as_i64());
    assert!(ids.eq((0..20_000).rev().map(Some)));
    let page = site.read(&id, "offset=4000&limit=6000").await;
    assert_eq!(page.headers["doyen-row-count"], "20000");
    assert_eq!(page.headers["doyen-next-offset"], "10000");
    assert!(page.json()["rows"].as_array().unwrap()[..] == all.as_array().unwrap()[4_000..10_000]);
    let beyond = site.read(&id, "offset=30000").await;
    assert!(
        beyond.json()["rows"] == json!([]) && !beyond.headers.contains_key("doyen-next-offset")
    );
    for (sql, rows) in [
        (
            "select * from range(0, 1000000000000, 1, 1000) limit 2",
            json!([[0], [1]]),
        ),
        (
            "select * from range(0, 9, 1, 9) limit 2 offset 5",
            json!([[5], [6]]),
        ),
        (
            "select * from range(0, 9, 1, 3) order by -id offset 7",
            json!([[1], [0]]),
        ),
    ] {
        assert_eq!(site.rows(sql).await, rows, "{sql}");
    }

    let objects = site.objects(&id);
    let piece = objects
        .iter()
        .find(|file| file.to_string_lossy().ends_with("_2"));
    let piece = piece.unwrap();
    let mut bytes = std::fs::read(piece).unwrap();
    *bytes.iter_mut().rfind(|byte| **byte == b'x').unwrap() = b'y';
    std::fs::write(piece, bytes).unwrap();
    let broken = site.api.get(format!("/jobs/{id}/rows?format=csv")).await;
    assert!(broken.is_err(), "the response must not look complete");
    refused(&site.read(&id, "offset=10000").await, 500, "is damaged");
    let last = site.read(&id, "offset=19999").await.json();
    assert_eq!(last["rows"][0][0], 0, "a page reads only its own pieces");
    let printed = site.user.run(&format!("sql --job {id} --format csv")).await;
    printed.fails(1, "is damaged");
}

pub(super) async fn limit_and_kill(site: &SqlServers) {
    let before = site.objects("rows-").len();
    let words = ["larger than 8 MiB", "doyen.sql.max-result-size"];
    let endless = "select id, repeat('x', 200) from range(0, 1000000000000, 1, 1)";
    site.fails(endless, &words).await;
    let many = "select id, repeat('x', 200) from range(0, 10000000, 1, 1000)";
    site.fails(many, &words).await;
    // With a `LIMIT`, pieces are stored before the size is known.
    let late = "select id, repeat('x', 200) from range(0, 60000, 1, 6) limit 59999";
    site.fails(late, &words).await;
    let deleted = wait::until("the pieces are deleted", SOON, async || {
        match site.objects("rows-").len() {
            count if count == before => Ok(()),
            count => Err(format!("{count} objects, not {before}")),
        }
    });
    deleted.await.unwrap();

    let id = site
        .submit("select sum(id % 7) from range(1000000000000000)")
        .await;
    site.api.wait_job(&id, "RUNNING", SPARK_SOON).await.unwrap();
    refused(&site.read(&id, "").await, 409, "is RUNNING");
    let kill = Call::delete(format!("/jobs/{id}"));
    site.api.call(kill).await.unwrap();
    site.api.wait_job(&id, "KILLED", SOON).await.unwrap();
    refused(&site.read(&id, "").await, 409, "ended as KILLED");

    let once = Call::post(
        "/contexts/sql/sql?sync=true&timeout=35",
        "select uuid() from range(1)",
    );
    let once = once.header("idempotency-key", "once");
    let first = site.api.call(once.clone()).await.unwrap().json();
    assert_eq!(first["result"]["rowCount"], 1, "{first}");
    assert_eq!(site.api.call(once).await.unwrap().json(), first);
}

/// Two such rows fit into the memory for readers, and none into the buffers of a connection.
pub(super) async fn stalled_readers(site: &SqlServers) {
    let id = site.run("select repeat('x', 8000000) from range(1)").await;
    let address = format!("{}/jobs/{id}/rows?format=arrow", site.cluster.url(0));
    let first = reqwest::get(&address).await.unwrap();
    let _second = reqwest::get(&address).await.unwrap();
    refused(&site.read(&id, "").await, 503, "too many clients");
    assert!(first.bytes().await.unwrap().len() > 8_000_000);
    let rows = site.read(&id, "").await.json();
    assert!(rows["rows"][0][0] == "x".repeat(8_000_000));
}

pub(super) async fn command(site: &SqlServers) {
    let user = &site.user;
    let query = ["select :a as a, :n + 1 as n, null as z"];
    let line = "sql --context sql -p a=007 -p n:int=1 -p unused=";
    let table = user.run_with(line, &query).await;
    let words: Vec<&str> = table.ok().split_whitespace().collect();
    assert_eq!(words, ["a", "n", "z", "007", "2", "NULL"]);
    assert!(
        table
            .stderr
            .contains("no statement uses the parameter unused")
    );
    let json = user
        .run_with(&format!("{line} --json"), &query)
        .await
        .json();
    assert_eq!(json["rows"], json!([["007", 2, null]]));

    let commented = ["-- a comment\nselect concat('a', char(27), 'c') as s"];
    let table = user.run_with("sql --context sql", &commented).await;
    assert!(table.ok().ends_with("a\u{fffd}c"), "{}", table.ok());
    let misspelt = user.run("sql --context sql --fiel").await;
    misspelt.fails(2, "no such option");

    let text = "-- für\r\nset a=1;\r\n\u{feff}select 'ü\r\n' as s; -- end";
    let utf16 = format!("\u{feff}{text}");
    let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin_comment = b"-- f\xfcr\rselect '\xc3\xbc\r' as s".to_vec();
    for saved in [format!("\u{feff}{text}").into_bytes(), utf16, latin_comment] {
        user.write("q.sql", &saved);
        let printed = user.run("sql --context sql -f q.sql --format csv").await;
        assert_eq!(printed.ok(), "s\n\"ü\n\"");
    }
    user.write("q.sql", b"select 1;\nselect 'f\xfcr'");
    let printed = user.run("sql --context sql -f q.sql").await;
    printed.fails(1, "line 2 is not valid UTF-8");
    let printed = user.run_with("sql --context sql", &["selec 1"]).await;
    printed.fails(3, "statement 1 of 1, line 1");
    assert!(!printed.stderr.contains("(line 1"), "{}", printed.stderr);
}
