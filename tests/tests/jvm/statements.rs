//! The interpreters of sessions, reached as jobs of the kind `doyen:statement`.

use super::support::{Context, SPARK_SOON, Spark, has};
use doyen_tests::fixtures::{drivers, stop_clean};
use doyen_tests::hosts::Host;
use doyen_tests::http::Call;
use doyen_tests::running::{Fault, send};
use doyen_tests::services::spark::Standalone;
use doyen_tests::{procfs, wait};
use serde_json::{Value, json};

const STATEMENT: &str = "doyen:statement";
const TABLE: &str = "application/vnd.livy.table.v1+json";

/// Leaves a view whose classes no executor has loaded, the name of a class file that none needs, and
/// a thread, as Spark's pools do.
const LEAVE_A_VIEW: &str = r#"def triple(n: Long) = n * 3
spark.range(4).select(udf((n: Long) => triple(n)).apply($"id")).createGlobalTempView("left")
System.getProperties.put("timer", new java.util.Timer(true))
System.setProperty("unneeded", getClass.getName.replace('.', '/') + ".class")"#;

/// Waits until that file is deleted and only this session's interpreter is on the heap.
const AWAIT_CLEANUP: &str = r#"{
  def hasFile = getClass.getClassLoader.getResourceAsStream(sys.props("unneeded")) != null
  def heap = java.lang.management.ManagementFactory.getPlatformMBeanServer.invoke(
    new javax.management.ObjectName("com.sun.management:type=DiagnosticCommand"),
    "gcClassHistogram", Array[AnyRef](Array[String]()), Array("[Ljava.lang.String;")).toString
  val row = """(?m)(\d+) +\d+ +scala\S+(\.IMain|ILoopInterpreter)$""".r
  def state = (hasFile, row.findAllMatchIn(heap).map(_.group(1).toInt).sum)
  (1 to 30).exists { _ => Thread.sleep(300); state == ((false, 1)) }
  println("file and interpreters: " + state)
}"#;

struct Session<'a> {
    context: &'a Context,
    id: &'a str,
}

impl Session<'_> {
    fn config(&self, action: &str, kind: &str, code: &str) -> Value {
        json!({"session": self.id, "attached": true, "action": action,
               "kind": kind, "code": code})
    }

    async fn act(&self, action: &str, kind: &str, code: &str) -> Value {
        let config = self.config(action, kind, code);
        self.context.result("wheel", STATEMENT, config).await
    }

    async fn output(&self, kind: &str, code: &str) -> Value {
        self.act("run", kind, code).await
    }

    async fn data(&self, kind: &str, code: &str, mime: &str) -> Value {
        let output = self.output(kind, code).await;
        assert_eq!(output["status"], "ok", "{code}: {output:#}");
        output["data"][mime].clone()
    }

    async fn prints(&self, kind: &str, code: &str, words: &str) {
        has(&self.data(kind, code, "text/plain").await, words);
    }

    async fn fails(&self, kind: &str, code: &str, name: &str, words: &str) {
        let output = self.output(kind, code).await;
        assert_eq!(output["ename"], name, "{code}: {output:#}");
        has(&output, words);
    }

    /// Starts code, and waits until it has printed `begun`.
    async fn begin(&self, kind: &str, code: &str) -> String {
        let config = self.config("run", kind, code);
        let job = self.context.start("wheel", STATEMENT, config).await;
        self.context.wait_for_log(&job, "begun").await;
        job
    }

    async fn cancels(&self, kind: &str, code: &str) {
        self.context.kill(&self.begin(kind, code).await).await;
    }

    async fn is_lost(&self, words: &str) {
        let config = self.config("run", "sql", "SELECT 1");
        let error = self.context.error("wheel", STATEMENT, config).await;
        assert_eq!(error["errorClass"], "doyen.SessionLost", "{error:#}");
        has(&error, words);
    }
}

async fn python_has_livy_s_outputs(session: &Session<'_>) {
    let code = "import sys\nx = 41\nprint('é', file=sys.stderr)\nprint('''a\n%s''' % x)\nx + 1";
    let text = session.data("pyspark", code, "text/plain").await;
    assert_eq!(text, "a\n41\n42\né");
    let code = "class P:\n  n = x\nsc.parallelize([1, 2]).map(lambda i: i + P.n).collect()";
    session.prints("pyspark", code, "[42, 43]").await;
    let code = "v = [{'b': 1.5, 'a': None}, {'b': 2.0, 'a': 'x'}]\n%json v";
    let value = session.data("pyspark", code, "application/json").await;
    assert_eq!(value[1], json!({"a": "x", "b": 2.0}));
    let headers = [("a", "STRING_TYPE"), ("b", "DOUBLE_TYPE")];
    let headers = headers.map(|(name, kind)| json!({"name": name, "type": kind}));
    let table = json!({"headers": headers, "data": [[null, 1.5], ["x", 2.0]]});
    assert_eq!(session.data("pyspark", "%table v", TABLE).await, table);
    let code = "try: exit()\nexcept SystemExit: pass";
    session.prints("pyspark", code, "").await;
    let code = "import sys; assert sys.stdin.read() == ''\n%table spark.range(20)";
    let frame = session.data("pyspark", code, TABLE).await;
    assert_eq!(frame["data"].as_array().map(Vec::len), Some(10), "{frame}");
    let found = session.act("complete", "pyspark", "y = sc.parall").await;
    assert_eq!(found["candidates"], json!(["parallelize"]));
    for (code, name, words) in [
        ("\n1 / 0", "ZeroDivisionError", "line 2"),
        ("x = (", "SyntaxError", "never closed"),
        ("%time x", "UnknownMagic", "time"),
        ("input()", "EOFError", "EOF"),
        ("exit(3)", "SystemExit", "delete the session"),
    ] {
        session.fails("pyspark", code, name, words).await;
    }
    let code = "spark.stop(); spark.range(3).createTempView('three')";
    session.prints("pyspark", code, "no effect").await;
    let rows = session.output("pyspark", "print('x' * 2000000)").await;
    assert_eq!(rows["status"], "ok");
    assert!(rows.get("truncated").is_none());
    let long = session.output("pyspark", "print('x' * 9000000)").await;
    assert_eq!(long["truncated"], true);
    has(&long, "more characters are not shown");
}

async fn scala_classes_reach_the_tasks(session: &Session<'_>, factor: u32) {
    let code = format!(
        "val factor = {factor} // a comment\ncase class Pair(n: Int,\n  word: String)\n\n\
         val pairs = sc.parallelize(1 to 2)\n  .map(n => Pair(n * factor, \"é\"))\n  .collect()\n\
         val times = udf((n: Int) => n * factor)\n\
         pairs.toSeq.toDS.repartition(2).map(p => p.copy(n = p.n + 1)).select(times($\"n\"))\
         .as[Int].collect().sum\n// the end"
    );
    let sum = format!("Int = {}", (3 * factor + 2) * factor);
    session.prints("spark", &code, &sum).await;
    let pairs = session.data("spark", "%json pairs", "application/json");
    assert_eq!(pairs.await[0], json!({"n": factor, "word": "é"}));
}

async fn scala_and_sql_have_livy_s_outputs(session: &Session<'_>) {
    let code = "println(spark.table(\"three\").count() + 100)";
    session.prints("spark", code, "103").await;
    let download = "spark.range(1).toDF().toJSON.collect.foreach(println)";
    let rows = session.data("spark", download, "text/plain").await;
    assert_eq!(rows.as_str().unwrap().trim(), r#"{"id":0}"#);
    let table = session
        .data("spark", "%table List((1, \"a\"))", TABLE)
        .await;
    assert_eq!(table["headers"][0]["type"], "BIGINT_TYPE", "{table}");
    assert_eq!(table["data"], json!([[1, "a"]]));
    let found = session.act("complete", "spark", "sc.parall").await;
    assert_eq!(found["candidates"], json!(["parallelize"]));
    for (code, words) in [
        ("def f(n: Int) = {", "incomplete statement"),
        ("nothing + 1", "not found"),
        ("1 / (factor - factor)", "ArithmeticException"),
        (":quit", "no commands"),
        ("System.exit(1)", "delete the session"),
        ("sys.exit()", "delete the session"),
    ] {
        session.fails("spark", code, "Error", words).await;
    }
    let code = "spark.stop(); sc.stop(); println(scala.io.StdIn.readLine() + sc.isStopped)";
    session.prints("spark", code, "nullfalse").await;

    let code = "SELECT id, 1.50 AS d, DATE'2020-01-02', array(NULL) FROM three ORDER BY id";
    let rows = session.data("sql", code, "application/json").await;
    assert_eq!(rows["schema"]["fields"][0]["name"], "id");
    assert_eq!(rows["data"][2], json!([2, 1.5, "2020-01-02", [null]]));
    let many = session.output("sql", "SELECT * FROM range(1001)").await;
    let rows = many["data"]["application/json"]["data"].as_array().unwrap();
    assert_eq!((rows.len(), &many["truncated"]), (1000, &json!(true)));
    let missing = "TABLE_OR_VIEW_NOT_FOUND";
    session
        .fails("sql", "FROM no SELECT *", "Error", missing)
        .await;
}

async fn a_cancel_keeps_the_variables(session: &Session<'_>) {
    let code = "import time, threading\nticks = []\n\
                def tick():\n  while True: print('t' * 999); ticks.append(1); time.sleep(0.01)\n\
                threading.Thread(target=tick).start()\n\
                stream = spark.readStream.format('rate').load().writeStream.format('noop')\
                .trigger(processingTime='1 hour').start()";
    session.data("pyspark", code, "text/plain").await;
    for code in [
        "time.sleep(600)",
        "while True: print('without end')",
        "sc.parallelize([600], 1).map(time.sleep).count()",
    ] {
        let code = format!("print('begun')\n{code}");
        session.cancels("pyspark", &code).await;
    }
    for code in [
        "Thread.sleep(600000)",
        "while (true) {}",
        "sc.parallelize(1 to 1).foreach(_ => Thread.sleep(600000))",
    ] {
        let code = format!("{{ println(\"begun\"); {code} }}");
        session.cancels("spark", &code).await;
    }
    let code = "n = len(ticks)\nwhile len(ticks) == n or sc.statusTracker().getActiveJobsIds(): \
                time.sleep(0.05)\n(x, stream.isActive, spark.range(5).count())";
    session.prints("pyspark", code, "(41, True, 5)").await;
    session.prints("spark", "factor", "Int = 2").await;
}

async fn all_languages(context: &Context) {
    let session = Session { context, id: "a" };
    python_has_livy_s_outputs(&session).await;
    scala_classes_reach_the_tasks(&session, 2).await;
    scala_and_sql_have_livy_s_outputs(&session).await;
    a_cancel_keeps_the_variables(&session).await;

    let other = Session { context, id: "b" };
    scala_classes_reach_the_tasks(&other, 5).await;
    other.fails("pyspark", "x", "NameError", "x").await;
    other
        .fails("sql", "TABLE three", "Error", "NOT_FOUND")
        .await;
    let words = json!({"input": {"strings": ["a b", "b"]}});
    context
        .result("examples", "examples.WordCount", words.clone())
        .await;
    let code = "spark.table('`word-counts`').count()";
    other.prints("pyspark", code, "2").await;
    let own = "spark.range(77).createOrReplaceTempView('`word-counts`')";
    other.data("pyspark", own, "text/plain").await;
    context
        .result("examples", "examples.WordCount", words)
        .await;
    other.prints("pyspark", code, "77").await;

    session.data("spark", LEAVE_A_VIEW, "text/plain").await;
    let code = "var big = new Object\n\
                System.getProperties.put(\"big\", new java.lang.ref.WeakReference(big))";
    session.data("spark", code, "text/plain").await;
    let process = session.data("pyspark", "import os; os.getpid()", "text/plain");
    let process = process
        .await
        .as_str()
        .unwrap()
        .lines()
        .find_map(|l| l.parse().ok());
    session.act("close", "", "").await;
    session.is_lost("it was closed").await;
    let code = "val big = System.getProperties.get(\"big\").asInstanceOf[java.lang.ref.Reference[_]]\n\
                (1 to 100).exists { _ => System.gc(); Thread.sleep(100); big.get == null }";
    other.prints("spark", code, "Boolean = true").await;
    other.prints("spark", AWAIT_CLEANUP, "(false,1)").await;
    let rows = other.data("sql", "TABLE global_temp.left", "application/json");
    assert_eq!(rows.await["data"], json!([[0], [3], [6], [9]]));
    let gone = wait::until("its Python ends", SPARK_SOON, async || {
        procfs::parent(process.unwrap()).map_or(Ok(()), |_| Err("it runs".to_owned()))
    });
    gone.await.unwrap();
}

#[needs(Heavy, Spark, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_variables_and_lost_session() {
    let cluster = Spark::three().server().await;
    let restarts = [("doyen.restart.policy", "on-failure")];
    let context = &Context::create(&cluster, "notes", &restarts).await;
    let deaf = Session {
        context,
        id: "deaf",
    };
    let code =
        "import signal, time\nsignal.signal(2, signal.SIG_IGN)\nprint('begun')\ntime.sleep(600)";
    let job = deaf.begin("pyspark", code).await;
    let kill = Call::delete(format!("/jobs/{job}"));
    let (killed, ()) = tokio::join!(context.api.call(kill), all_languages(context));
    killed.unwrap();
    context.end(&job).await;
    deaf.is_lost("ignored its cancellation").await;

    let crashes = Session {
        context,
        id: "crashes",
    };
    let config = crashes.config("run", "pyspark", "import os; os._exit(7)");
    has(&context.error("wheel", STATEMENT, config).await, "code 7");
    crashes.is_lost("code 7").await;
    context
        .refuses("wheel", STATEMENT, 400, "missing field")
        .await;

    let session = Session { context, id: "c" };
    let runs = cluster.path().join("runs");
    let code =
        format!("import time; open({runs:?}, 'a').write('x'); print('begun'); time.sleep(600)");
    let job = session.begin("pyspark", &code).await;
    send(drivers(&cluster)[0], Fault::Kill).unwrap();
    has(&context.end(&job).await, "its context was restarted");
    session.is_lost("its context was restarted").await;
    assert_eq!(std::fs::read_to_string(&runs).unwrap(), "x");
    stop_clean(cluster, &["notes"]).await;
}

#[needs(Heavy, Spark4, Jdk)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn executors_of_spark_4() {
    let spark = Spark::four();
    let folder = tempfile::tempdir().unwrap();
    let workers = Standalone::start(&spark.python, &Host::local(), folder.path()).await;
    let workers = workers.unwrap();
    let cluster = spark.server().await;
    let settings = [("spark.master", workers.address()), ("num-cpu-cores", "1")];
    let context = Context::create(&cluster, "notes", &settings).await;
    all_languages(&context).await;
    context.stop(cluster).await;
}
