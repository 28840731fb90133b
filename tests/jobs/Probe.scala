// Tests make an unrelated jar of this one by changing the package's name in its classes, and
// further versions by changing the text `version-000`.
package alpha {

  import java.lang.management.ManagementFactory
  import java.lang.reflect.Proxy
  import java.net.{URI, URL}
  import java.security.{Provider, Security}
  import java.sql.{Connection, Driver, DriverManager, DriverPropertyInfo}
  import java.util.Properties
  import java.util.concurrent.{CountDownLatch, TimeUnit}
  import java.util.concurrent.atomic.AtomicInteger
  import javax.management.ObjectName

  import scala.concurrent.{Await, ExecutionContext, Future}
  import scala.concurrent.duration.Duration
  import scala.io.Source

  import com.typesafe.config.{Config, ConfigFactory}
  import org.apache.hadoop.conf.Configuration
  import org.apache.hadoop.fs.{FileSystem, Path, RawLocalFileSystem}
  import org.apache.hadoop.io.compress.{CompressionCodecFactory, DefaultCodec}
  import org.apache.logging.log4j.LogManager
  import org.apache.logging.log4j.core.{LogEvent, Logger}
  import org.apache.logging.log4j.core.appender.AbstractAppender
  import org.apache.spark.SparkContext
  import org.apache.spark.scheduler.{JobSucceeded, SparkListener, SparkListenerJobEnd}
  import org.apache.spark.scheduler.SparkListenerTaskEnd
  import org.apache.spark.sql.SparkSession
  import org.apache.spark.sql.catalyst.plans.logical.LogicalPlan
  import org.apache.spark.sql.catalyst.rules.Rule
  import org.apache.spark.sql.execution.QueryExecution
  import org.apache.spark.sql.execution.datasources.jdbc.{DriverRegistry, JDBCOptions}
  import org.apache.spark.sql.jdbc.{JdbcConnectionProvider, JdbcDialect, JdbcDialects}
  import org.apache.spark.sql.util.QueryExecutionListener
  import spark.jobserver.{NamedRddSupport, SparkJob, SparkJobValid, SparkJobValidation}

  /** Does what the setting `do` names. */
  object Probe extends SparkJob with NamedRddSupport {
    def validate(sc: SparkContext, config: Config): SparkJobValidation = SparkJobValid

    def runJob(sc: SparkContext, config: Config): Any = {
      def session = SparkSession.builder().getOrCreate()
      val argument = if (config.hasPath("with")) config.getString("with") else ""
      config.getString("do") match {
        case "files" => everywhere(sc)(Files.all)
        case "own-pool" =>
          val pool = java.util.concurrent.Executors.newFixedThreadPool(1)
          val read: java.util.concurrent.Callable[List[String]] = () => Files.all.distinct
          var seen = pool.submit(read).get.toSet
          while (!new java.io.File(argument).exists) seen ++= pool.submit(read).get
          try seen ++= pool.submit(read).get
          finally pool.shutdown()
          seen.toList
        case "static" => everywhere(sc)(List(Kept.query))
        case "share" => namedRdds.update("files", sc.parallelize(Seq(0)).flatMap(_ => Files.all)).id
        case "shared" => namedRdds.get[String]("files").get.collect().distinct
        case "csv" => session.read.csv(argument).count()
        case "connect" => everywhere(sc)(List(DriverManager.getConnection(argument).getCatalog))
        case "registries" => everywhere(sc)(Registered.versions)
        case "newer" => newer()
        case "listen" => listen(sc)
        case "leave" => Leftovers.leave(sc, session)
        case "left" => Leftovers.left(sc, session)
        case "add-jar" => items(session, argument)
      }
    }

    /** What the job's thread, a thread of a shared pool and a task see. */
    private def everywhere(sc: SparkContext)(look: => List[String]): List[String] = {
      val inPool = Await.result(Future(look)(ExecutionContext.global), Duration.Inf)
      (look ++ inPool ++ sc.parallelize(Seq(0), 1).flatMap(_ => look).collect()).distinct
    }

    private def newer(): Int = Option.empty[com.google.common.base.Ascii].orNull.newer()

    /** Runs one Spark job with a listener that fails, and one after that listener is removed. */
    private def listen(sc: SparkContext): List[String] = {
      val heard = new AtomicInteger
      val failing = new SparkListener {
        override def onJobEnd(end: SparkListenerJobEnd): Unit = {
          heard.incrementAndGet()
          newer()
        }
      }
      Leftovers.failTask(sc) // Empties the queue of events.
      sc.addSparkListener(failing)
      Leftovers.failTask(sc)
      sc.removeSparkListener(failing)
      Leftovers.failTask(sc)
      List(if (heard.get == 1) "heard once" else s"heard $heard times")
    }

    private def items(session: SparkSession, jar: String): List[String] = {
      import session.implicits._
      session.sql(s"ADD JAR $jar")
      val items = session.createDataset(Seq(Item(1))).map(item => Item(item.number + 1))
      (items.collect().map(_.version) ++ items.map(_.version).collect()).toList.distinct
    }
  }

  case class Item(number: Int) {
    def version: String = "version-000"
  }

  object Files {
    def text(url: URL): String = Option(url).fold("none")(Source.fromURL(_).mkString)

    def all: List[String] = {
      val config = ConfigFactory.load()
      List(
        if (config.hasPath("output.table")) config.getString("output.table") else "none",
        text(getClass.getResource("/query.sql")),
        text(Thread.currentThread.getContextClassLoader.getResource("query.sql")))
    }
  }

  object Kept {
    val query: String = Files.text(getClass.getResource("/query.sql"))
  }

  /** A JDBC 4 driver. Scala has no static initialiser, so its first instance registers it. */
  class Database extends Driver {
    Database.register(this)

    def acceptsURL(url: String): Boolean = url == "jdbc:alpha:" || url == "jdbc:any:"

    def connect(url: String, info: Properties): Connection =
      if (!acceptsURL(url)) null
      else {
        val kinds = Array[Class[_]](classOf[Connection])
        Proxy
          .newProxyInstance(getClass.getClassLoader, kinds, (_, _, _) => "alpha version-000")
          .asInstanceOf[Connection]
      }

    def getPropertyInfo(url: String, info: Properties): Array[DriverPropertyInfo] = Array.empty
    def getMajorVersion: Int = 1
    def getMinorVersion: Int = 0
    def jdbcCompliant: Boolean = false
    def getParentLogger: java.util.logging.Logger = null
  }

  object Database {
    private var isRegistered = false

    def register(driver: Driver): Unit = if (!isRegistered) {
      isRegistered = true
      DriverManager.registerDriver(driver)
    }
  }

  class Store extends RawLocalFileSystem {
    override def getScheme: String = "alpha"
    override def getUri: URI = new URI("alpha:///")
    override def toString: String = "alpha version-000"
  }

  class Dialect extends JdbcDialect {
    override def canHandle(url: String): Boolean = url == "jdbc:alpha:"
    override def toString: String = "alpha version-000"
  }

  class Connections extends JdbcConnectionProvider {
    val name: String = "alpha"

    def canHandle(driver: Driver, options: Map[String, String]): Boolean =
      options.get("connectionProvider").contains(name)

    def getConnection(driver: Driver, options: Map[String, String]): Connection =
      new Database().connect("jdbc:alpha:", new Properties)

    def modifiesSecurityContext(driver: Driver, options: Map[String, String]): Boolean = false
  }

  class Codec extends DefaultCodec {
    override def getDefaultExtension: String = ".alpha"
    override def toString: String = "alpha version-000"
  }

  class Appender extends AbstractAppender("alpha", null, null, true, null) {
    start()
    def append(event: LogEvent): Unit = ()
    override def toString: String = "alpha version-000"
  }

  trait GaugeMBean {
    def getVersion: String
  }

  class Gauge extends GaugeMBean {
    def getVersion: String = "alpha version-000"
  }

  object Registered {
    private val beans = ManagementFactory.getPlatformMBeanServer
    private val gauge = beans.registerMBean(new Gauge, new ObjectName("alpha:type=Gauge"))
    private val logger = LogManager.getRootLogger.asInstanceOf[Logger]

    logger.addAppender(new Appender)
    Security.addProvider(new Provider("alpha", "1", "alpha version-000") {})
    JdbcDialects.registerDialect(new Dialect)

    def versions: List[String] = {
      val driver = classOf[Database].getName
      DriverRegistry.register(driver)
      val options = Map("driver" -> driver, "connectionProvider" -> "alpha")
      val table = new JDBCOptions("jdbc:alpha:", "table", options)
      List(
        JdbcDialects.get(table.url).createConnectionFactory(table)(0).getCatalog,
        new CompressionCodecFactory(new Configuration).getCodec(new Path("a.alpha")).toString,
        beans.getAttribute(gauge.getObjectName, "Version").toString,
        logger.getAppenders.get("alpha").toString,
        DriverRegistry.get(driver).connect("jdbc:alpha:", new Properties).getCatalog,
        FileSystem.get(new URI("alpha:///"), new Configuration).toString,
        JdbcDialects.get("jdbc:alpha:").toString,
        Security.getProvider("alpha").getInfo)
    }
  }

  /** Loaded only by code that has outlived its job. */
  object Late {
    def note(what: String): Unit = sys.props(s"late.$what") = "version-000"
  }

  object Leftovers {
    def leave(sc: SparkContext, session: SparkSession): Unit = {
      sc.addSparkListener(new SparkListener {
        override def onTaskEnd(end: SparkListenerTaskEnd): Unit =
          if (end.taskInfo.failed) Late.note("listener")
      })
      session.newSession().listenerManager.register(new Queries)
      session.listenerManager.register(new Queries)
      session.experimental.extraOptimizations :+= new Rule[LogicalPlan] {
        def apply(plan: LogicalPlan): LogicalPlan = plan
      }
      val thread = new Thread(() => {
        while (!sys.props.contains("late.go")) Thread.sleep(20)
        try Late.note("thread")
        catch { case error: LinkageError => sys.props("late.thread") = error.toString }
      })
      thread.setDaemon(true)
      thread.start()
    }

    /** Returns when the listeners have heard of it. */
    def failTask(sc: SparkContext): Unit = {
      val ended = new CountDownLatch(1)
      sc.addSparkListener(new SparkListener {
        override def onJobEnd(end: SparkListenerJobEnd): Unit =
          if (end.jobResult != JobSucceeded) ended.countDown()
      })
      scala.util.Try(sc.parallelize(Seq(0), 1).map(1 / _).collect())
      require(ended.await(60, TimeUnit.SECONDS), "no event has arrived")
    }

    /** What the leftovers have done. */
    def left(sc: SparkContext, session: SparkSession): Map[String, Any] = {
      failTask(sc)
      sys.props("late.go") = ""
      while (!sys.props.contains("late.thread")) Thread.sleep(20)
      val manager = session.listenerManager
      val queries = manager.getClass.getMethod("listListeners").invoke(manager)
      Map(
        "listener" -> sys.props.get("late.listener").orNull,
        "rules" -> session.experimental.extraOptimizations.size,
        "thread" -> sys.props("late.thread"),
        "queries" -> queries.asInstanceOf[Array[_]].length)
    }
  }

  class Queries extends QueryExecutionListener {
    def onSuccess(name: String, query: QueryExecution, durationNs: Long): Unit = ()
    def onFailure(name: String, query: QueryExecution, error: Exception): Unit = ()
  }
}

package com.google.common.base {

  /** Stands for a newer Guava than Spark's. */
  class Ascii {
    def newer(): Int = 1
  }
}
