// Jobs that work on other threads, and jobs that change the logging.
package com.logs.steps {
  object Step {
    def run(): Unit = org.slf4j.LoggerFactory.getLogger("com.logs.steps.Step").info("a step")
  }
}

package com.logs.jobs {
  import java.io.{ByteArrayOutputStream, File, PrintStream, PrintWriter}
  import java.util.concurrent.Executors

  import scala.collection.parallel.immutable.ParVector
  import scala.concurrent.{Await, ExecutionContext, Future}
  import scala.concurrent.duration.Duration
  import scala.util.Try

  import com.typesafe.config.Config
  import org.apache.logging.log4j.{Level, LogManager}
  import org.apache.logging.log4j.core.config.{Configurator, NullConfiguration}
  import org.apache.spark.SparkContext
  import org.apache.spark.sql.SparkSession
  import org.scalactic.{Every, Good, Or}
  import org.slf4j.{LoggerFactory, MDC}
  import spark.jobserver.api.{JobEnvironment, SparkJob, ValidationProblem}

  abstract class Base extends SparkJob {
    type JobData = Config
    type JobOutput = Any

    def validate(
        sc: SparkContext,
        runtime: JobEnvironment,
        config: Config): Config Or Every[ValidationProblem] = Good(config)
  }

  /** The test sees `GATE.started` and `GATE.interrupted`, and creates `GATE.open`. */
  object Gate {
    def mark(gate: String, state: String): Unit = new File(s"$gate.$state").createNewFile()

    def await(gate: String): Unit = {
      mark(gate, "started")
      try while (!new File(s"$gate.open").exists) Thread.sleep(20)
      catch {
        case error: InterruptedException =>
          mark(gate, "interrupted")
          throw error
      }
    }

    def inTask(sc: SparkContext, gate: String): Unit =
      sc.parallelize(Seq(gate), 1).foreach(await)
  }

  object Pools {
    private lazy val shared = {
      val pool = ExecutionContext.fromExecutor(Executors.newFixedThreadPool(2))
      // The first job makes both threads.
      for (_ <- 1 to 2) Await.result(Future(())(pool), Duration.Inf)
      pool
    }

    def run[T](config: Config)(work: => T): T = {
      val pool = config.getString("on") match {
        case "global" => ExecutionContext.global
        case "shared" => shared
        case "own" => ExecutionContext.fromExecutor(Executors.newCachedThreadPool())
      }
      Await.result(Future(work)(pool), Duration.Inf)
    }
  }

  object Acts extends Base {
    def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
      val gate = config.getString("gate")
      config.getString("on") match {
        case "par" => ParVector(gate).foreach(Gate.inTask(sc, _))
        case "broken-par" => ParVector(1, 2).foreach(_ => throw new NoSuchMethodError("in par"))
        case "untagged" =>
          sc.clearJobTags()
          sc.clearJobGroup()
          Gate.inTask(sc, gate)
        case _ => Pools.run(config)(Gate.inTask(sc, gate))
      }
    }
  }

  /** Its thread goes to Spark only when the gate opens. */
  object ActsLate extends Base {
    def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
      val gate = config.getString("gate")
      val thread = new Thread(() => {
        Gate.await(gate)
        if (Try(Gate.inTask(sc, s"$gate-task")).isFailure) Gate.mark(gate, "cancelled")
      })
      thread.start()
      thread.join()
    }
  }

  object Prints extends Base {
    def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any =
      Pools.run(config) {
        println(s"printed by ${runtime.jobId}")
        LoggerFactory.getLogger(getClass).info(s"logged by ${runtime.jobId}")
      }
  }

  /** Whether tasks of the global pool have this job's thread locals, and no earlier task's. */
  object Inherits extends Base {
    def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
      val session = SparkSession.builder().getOrCreate().newSession()
      val loader = new ClassLoader(Thread.currentThread.getContextClassLoader) {}
      val out = new PrintStream(new ByteArrayOutputStream)
      SparkSession.setActiveSession(session)
      Thread.currentThread.setContextClassLoader(loader)
      sc.setLocalProperty("mine", runtime.jobId)
      MDC.put("mine", runtime.jobId)
      def look() = {
        val seen = Map(
          "session" -> SparkSession.getActiveSession.contains(session),
          "loader" -> (Thread.currentThread.getContextClassLoader eq loader),
          "console" -> (Console.out eq out),
          "property" -> (sc.getLocalProperty("mine") == runtime.jobId),
          "group" -> (sc.getLocalProperty("spark.jobGroup.id") == runtime.jobId),
          "mdc" -> (MDC.get("mine") == runtime.jobId),
          "leftovers" -> (MDC.get("left") == null && sc.getLocalProperty("left") == null))
        MDC.put("left", "over")
        sc.setLocalProperty("left", "over")
        seen.keys.filterNot(seen).toList
      }
      Console.withOut(out)((1 to 8).flatMap(_ => Pools.run(config)(look())).distinct)
    }
  }

  object Logs extends Base {
    def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
      com.logs.steps.Step.run()
      LoggerFactory.getLogger("plain").info("a plain name")
      LoggerFactory.getLogger("org.library.Client").info("a library's detail")
      LoggerFactory.getLogger("org.library.Client").warn("a library's warning")
      System.out.println("a print")
      Seq("", "org.kept").map(LogManager.getLogger(_).getLevel.name)
    }
  }

  object ChangesLogging extends Base {
    def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any =
      config.getString("change") match {
        case "root level" => sc.setLogLevel("OFF")
        case "package level" => Configurator.setLevel("com.logs", Level.OFF)
        case "logger level" =>
          val logger = org.apache.log4j.Logger.getLogger("com.logs.steps.Step")
          logger.setLevel(org.apache.log4j.Level.OFF)
        case "appenders" =>
          val root = LogManager.getRootLogger.asInstanceOf[org.apache.logging.log4j.core.Logger]
          root.getAppenders.values.forEach(appender => root.removeAppender(appender))
        case "configuration" => Configurator.reconfigure(new NullConfiguration)
        case "stream" => System.setOut(new PrintStream(new ByteArrayOutputStream))
        case "close" => new PrintWriter(System.out).close()
        case "while it runs" =>
          Configurator.setLevel("org.kept", Level.TRACE)
          Gate.await(config.getString("gate"))
      }
  }
}
