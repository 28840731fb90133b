//! What a session's cells find and return: Spark's values, in Livy's form.

use super::livy_sessions::{QUICK, TABLE, data, has, printed, rows};
use super::support::User;
use doyen_tests::cli::Background;
use doyen_tests::fixtures::{Fixture, stop_clean};
use doyen_tests::jvm::JobApi;
use doyen_tests::livy::Session;
use doyen_tests::needs::Need;
use doyen_tests::program::find_doyen;
use doyen_tests::wheel;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

const JSON: &str = "application/json";

pub(super) async fn sql_loses_no_value(session: &Session) {
    for day in [
        "0001-01-01",
        "1500-06-01",
        "1582-10-10",
        "-0044-03-15",
        "+12345-01-01",
    ] {
        let code = format!("SELECT date'{day}', array(timestamp'{day} 01:02:03.000004Z')");
        let time = format!("{day}T01:02:03.000004Z");
        assert_eq!(rows(session, &code).await, json!([[day, [time]]]));
    }
    let code = "SELECT struct(a.id, b.id), struct(a.id), a.id, b.id, map(x'01', 1), \
                map(timestamp'1582-10-10 03:04:05', 1), map(array('a, b'), 1, array('a', 'b'), 2) \
                FROM VALUES 1 a(id), VALUES 2 b(id)";
    let mut row = rows(session, code).await[0].take();
    row[0] = row[0]["values"].take();
    let pairs = json!([[["a, b"], 1], [["a", "b"], 2]]);
    let expected =
        json!([[1, 2], {"id": 1}, 1, 2, {"[1]": 1}, {"1582-10-10 03:04:05.0": 1}, pairs]);
    assert_eq!(row, expected);
}

pub(super) async fn python_prints_what_clients_parse(session: &Session) {
    let both = data(session, "pyspark", "print('hi')\nk = [[1]]\n%table k").await;
    assert_eq!(both["text/plain"], "hi");
    assert_eq!(both[TABLE]["data"], json!([[1]]));
    let keys = data(session, "pyspark", "%json {1: 'a', '1': 'b'}").await;
    assert_eq!(keys, json!({JSON: [[1, "a"], ["1", "b"]]}));
    let frozen = "import types\n%json types.MappingProxyType({'a': 1})";
    assert_eq!(
        data(session, "pyspark", frozen).await,
        json!({JSON: {"a": 1}})
    );
    let joined = data(session, "pyspark", "%table spark.sql('SELECT 1 id, 2 id')").await;
    assert_eq!(joined[TABLE]["data"], json!([[1, 2]]));
    assert_eq!(printed(session, "pyspark", "if True:\n  7").await, "");
    let code = "import logging\nlogging.basicConfig(level=logging.DEBUG)\n\
                print(spark.sql('SELECT 1').first()[0])\nlogging.debug('own')";
    assert_eq!(printed(session, "pyspark", code).await, "1\nDEBUG:root:own");
    let code = "StreamingContext, cloudpickle\n%json HiveContext(sc).sql('SELECT 5')";
    assert_eq!(data(session, "pyspark", code).await[JSON], json!([[5]]));
}

async fn an_sql_error_has_its_whole_message(session: &Session) {
    let code = "def fail(n): raise ValueError('x' * 3000 + ' no ' + str(n))\n\
                spark.udf.register('fail', fail)";
    data(session, "pyspark", code).await;
    let output = session.run("sql", "SELECT fail(7)").await.unwrap();
    has(&output["evalue"], "x no 7");
    let output = session
        .run("sql", "SELECT 1 FROM FROM a b c")
        .await
        .unwrap();
    has(&output["evalue"], "^^^");
}

async fn scala_reads_comments_and_loses_no_value(session: &Session) {
    let code =
        "List(1, 2)\n  /* two\n  % /* nested */ lines */\n  .map(_ + 1) // /*\n  /* a */ .sum";
    let echo = printed(session, "spark", code).await;
    assert!(echo.ends_with("Int = 5") && !echo.contains('\n'), "{echo}");
    let code = "%table sql(\"SELECT timestamp'1500-06-01 00:00:00Z' t, date'-0044-03-15' t\")";
    let table = data(session, "spark", code).await[TABLE].take();
    assert_eq!(
        table["data"],
        json!([["1500-06-01T00:00:00Z", "-0044-03-15"]])
    );
    let table = data(session, "spark", "%table List((1, 2))").await[TABLE].take();
    assert_eq!(table["headers"][1]["name"], "1");
}

/// Both sessions print on the same pools, and the first has a cell that runs meanwhile.
async fn threads_print_into_their_sessions_cell(first: &Session, second: &Session, user: &User) {
    let code = "val pool = java.util.concurrent.Executors.newFixedThreadPool(2)";
    data(first, "spark", code).await;
    let on_pools = [
        "scala.collection.parallel.immutable.ParRange(1, 8, 1, true)\
         .foreach { n => Thread.sleep(50); println(n) }",
        "java.util.stream.IntStream.rangeClosed(1, 8).parallel\
         .forEach { n => Thread.sleep(50); println(n) }",
        "for (n <- 1 to 8) pool.submit(new Runnable { def run(): Unit = println(n) }).get",
    ];
    let prints_all = async |session: &Session, code: &str| {
        let text = printed(session, "spark", code).await;
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines.concat(), "12345678", "{code}");
    };
    for code in on_pools.repeat(2) {
        prints_all(first, code).await;
    }
    let gate = user.path("gate");
    let code = format!("while (!new java.io.File({gate:?}).exists) Thread.sleep(20)");
    let waiting = first.post("spark", &code).await.unwrap();
    first.statement_in(waiting, &["running"]).await.unwrap();
    for code in &on_pools[..2] {
        prints_all(second, code).await;
    }
    user.write("gate", "");
    let waited = first.statement_in(waiting, &["available"]).await.unwrap();
    assert_eq!(waited["output"]["data"]["text/plain"], "");
}

async fn an_added_jar_serves_every_language(session: &Session, user: &User) {
    rows(session, &format!("ADD JAR '{}'", user.path("Greeting.jar"))).await;
    let query = "SELECT reflect('livy.Greeting', 'of', id) FROM range(1)";
    assert_eq!(rows(session, query).await, json!([["hello 0"]]));
    for kind in ["pyspark", "spark"] {
        let text = printed(session, kind, &format!("spark.sql(\"{query}\").show()")).await;
        assert!(text.contains("hello 0"), "{text}");
    }
}

async fn cells_and_tasks_have_the_same_files(session: &Session) {
    let code = "import os\ndef look(_):\n  import lake, remote\n  \
                files = ['model/weights.txt', 'a b.zip/weights.txt', 'renamed.txt']\n  \
                return [os.environ.get('PACKED'), lake.n, remote.n] + [open(f).read() for f in files]\n\
                %json [look(0), sc.parallelize([0], 1).map(look).first()]";
    let found = json!(["yes", 1, 2, "heavy", "heavy", "far"]);
    assert_eq!(
        data(session, "pyspark", code).await[JSON],
        json!([found, found])
    );
    let code = "line = open(f'/proc/{sc._jvm.ProcessHandle.current().pid()}/cmdline').read()\n\
                words = line.replace('--properties-file=', '--properties-file\\0').split('\\0')\n\
                'sesame' in line, os.path.exists(words[words.index('--properties-file') + 1])";
    assert_eq!(printed(session, "pyspark", code).await, "(False, False)");
}

/// Writes the files of a session; returns its request.
async fn request_with_files(user: &User, python: &Path) -> Value {
    let zip = |name: &str, text: &str| wheel::zip(&[(name.to_owned(), text.into())]).unwrap();
    let job_api = JobApi::without_archive(find_doyen(), python).unwrap();
    for class in ["KeyedFileSystem", "Greeting"] {
        let jar = job_api.jar(&format!("tests/jobs/livy/{class}.java"));
        user.write(&format!("{class}.jar"), jar.unwrap());
    }
    for folder in ["bin", "maven/acme/lake/1"] {
        fs::create_dir_all(user.path(folder)).unwrap();
    }
    user.write(
        "maven/acme/lake/1/lake-1.jar",
        zip("lake/__init__.py", "n = 1"),
    );
    let resolver = format!(
        "<ibiblio name='own' m2compatible='true' root='file://{}'/>",
        user.path("maven")
    );
    user.write("ivy.xml", format!(
        "<ivysettings><settings defaultResolver='own'/><resolvers>{resolver}</resolvers></ivysettings>"
    ));
    for name in ["model.zip", "a b.zip"] {
        user.write(name, zip("weights.txt", "heavy"));
    }
    user.write("remote.py", "n = 2");
    user.write("remote.txt", "far");
    let python = python.display();
    user.write(
        "bin/python",
        format!("#!/bin/sh\nPACKED=yes exec '{python}' \"$@\"\n"),
    );
    let mut tar = user.command(Path::new("tar"));
    tar.args(["--mode=755", "-czf", "env.tar.gz", "bin"]);
    Background::new(tar).end().await.ok();
    let keyed = |name: &str| format!("keyed://{}", user.path(name));
    let archives = [
        "model.zip#model",
        "a b.zip#a b.zip",
        "env.tar.gz#environment",
    ];
    json!({
        "archives": archives.map(|name| user.path(name)),
        "pyFiles": [keyed("remote.py")], "files": [keyed("remote.txt#renamed.txt")],
        "conf": {
            "spark.pyspark.python": "./environment/bin/python",
            "spark.jars.packages": "acme:lake:1",
            "spark.jars.ivySettings": user.path("ivy.xml"), "spark.jars.ivy": user.path("ivy"),
            "spark.driver.extraClassPath": user.path("KeyedFileSystem.jar"),
            "spark.hadoop.fs.keyed.impl": "livy.KeyedFileSystem",
            "spark.hadoop.fs.keyed.secret.key": "open=sesame",
        },
    })
}

async fn all_cells(python: &Path) {
    let user = User::new(&[]);
    let request = request_with_files(&user, python).await;
    let settings = format!("{QUICK}doyen.livy.local-folders = [{:?}]", user.path(""));
    let cluster = Fixture::servers(1)
        .python(python)
        .settings(settings)
        .start()
        .await;
    let api = cluster.api(0);
    let session = Session::create(&api, &request).await.unwrap();
    cells_and_tasks_have_the_same_files(&session).await;
    sql_loses_no_value(&session).await;
    an_sql_error_has_its_whole_message(&session).await;
    python_prints_what_clients_parse(&session).await;
    scala_reads_comments_and_loses_no_value(&session).await;
    an_added_jar_serves_every_language(&session, &user).await;
    // Jackson's default limit is 20 million characters.
    let long = format!("// {}\nprint(1)", "x".repeat(21_000_000));
    let output = session.run("spark", &long).await.unwrap();
    assert_eq!(output["data"]["text/plain"], "1", "{output:#}");
    let context = api.get("/contexts").await.unwrap().json()[0].take();
    let attached = Session::create(&api, &json!({"conf": {"doyen.context": context}})).await;
    threads_print_into_their_sessions_cell(&session, &attached.unwrap(), &user).await;
    session.delete().await.unwrap();
    stop_clean(cluster, &[]).await;
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_and_outputs_on_spark_3() {
    all_cells(&Need::Spark.python()).await;
}

#[needs(Heavy, Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_and_outputs_on_spark_4() {
    all_cells(&Need::Spark4.python()).await;
}
