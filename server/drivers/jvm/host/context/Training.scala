package doyen.host

import java.io.{BufferedReader, File, InputStreamReader}
import java.net.{InetAddress, ServerSocket, Socket}
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Files, Paths}
import java.util.jar.JarFile

import scala.collection.JavaConverters._

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.spark.sql.SparkSession

/**
 * The run from which a class data archive is made. It plays the driver of a context, so that the
 * JVM loads what a start and a first query load. Its working folder is a scratch folder.
 *
 * The arguments are the libraries of the job API.
 */
object Training {
  private val Json = new ObjectMapper
  private val Query =
    """select k, count(*) n, sum(a.id) total, max(b.name) name
      |from (select id, id % 7 k from range(1000)) a
      |join (select id, concat('n', id) name from range(100)) b on a.k = b.id
      |where a.id > 1 group by k order by total desc limit 5""".stripMargin

  def main(libraries: Array[String]): Unit = {
    val listener = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))
    val secret = java.util.UUID.randomUUID.toString
    val address = write("address", s"${listener.getLocalPort}\n$secret\n")
    write("class-path", sys.props("java.class.path"))
    Jobs.background("training") {
      try {
        val host = new Lines(listener.accept())
        require(host.read() == secret, "another process has connected")
        train(host, libraries)
      } catch {
        case error: Throwable =>
          error.printStackTrace()
          Runtime.getRuntime.halt(1)
      }
    }
    sys.exit(Main.run(address))
  }

  private def train(host: Lines, libraries: Array[String]): Unit = {
    host.send(
      "name" -> "training",
      "settings" -> "{}",
      "context_config" -> "{}",
      "class_path" -> libraries,
      "job_api_missing" -> (if (libraries.isEmpty) "not installed" else null),
      "work" -> ".",
      "packages" -> new File("packages").getAbsolutePath,
      "named_timeout_ms" -> 1000,
      "result_bytes_max" -> 1000)
    host.await("ready")
    host.send("command" -> "open", "process" -> 1, "log" -> write("log", ""))
    attach(host.await("opened"))
    query(host)
    useFiles(SparkSession.builder().getOrCreate())
    host.send("command" -> "close", "process" -> 1)
    loadAll(classOf[py4j.Gateway], "py4j/")
    loadAll(getClass, "")
    host.send("command" -> "stop")
  }

  /** The first calls of a Python process, in Py4J's protocol. */
  private def attach(gateway: Message): Unit = {
    val java = new Lines(new Socket(InetAddress.getLoopbackAddress, gateway.number("port").toInt))
    val calls = Seq("settings", "javaContext", "session").map(method => s"c\nt\n$method\ne")
    val classes = Seq("PythonUtils", "PythonAccumulatorV2", "PythonRDD")
      .map(name => s"r\nu\norg.apache.spark.api.python.$name\nrj\ne")
    for (command <- s"A\n${gateway.text("secret")}" +: (calls ++ classes)) {
      java.write(command)
      require(java.read().startsWith("!y"), "Py4J has refused a call")
    }
  }

  private def query(host: Lines): Unit = {
    val config = Map("sql" -> Query).asJava
    host.send(
      "command" -> "run",
      "job" -> "training",
      "attempt" -> "1",
      "main_class" -> SqlQuery.MainClass,
      "config" -> write("config", Json.writeValueAsString(Map("doyen" -> config).asJava)),
      "result" -> write("result", ""),
      "piece" -> write("piece", ""),
      "piece_bytes_max" -> 1000000,
      "bytes_max" -> 1000000,
      "too_large" -> "too large")
    host.send("command" -> "piece", "job" -> "training")
    host.await("finished")
  }

  private def useFiles(session: SparkSession): Unit = {
    val folder = new File("table").toURI.toString
    session.range(100).selectExpr("id", "string(id % 3) name").write.parquet(folder)
    session.read.parquet(folder).groupBy("name").count().collect()
  }

  /** Loads the classes of the jar that has this one, without running them. */
  private[host] def loadAll(member: Class[_], prefix: String): Unit = {
    val jar = new JarFile(new File(member.getProtectionDomain.getCodeSource.getLocation.toURI))
    val files = try jar.entries.asScala.map(_.getName).toList finally jar.close()
    for (file <- files if file.startsWith(prefix) && file.endsWith(".class")) {
      try Class.forName(file.stripSuffix(".class").replace('/', '.'), false, member.getClassLoader)
      catch { case _: LinkageError => } // It needs a library that this Spark lacks.
    }
  }

  private def write(name: String, text: String): String =
    Files.write(Paths.get(name).toAbsolutePath, text.getBytes(UTF_8)).toString

  private final class Lines(socket: Socket) {
    private val input = new BufferedReader(new InputStreamReader(socket.getInputStream, UTF_8))

    def read(): String = Option(input.readLine()).getOrElse(sys.error("the host has ended"))

    def write(line: String): Unit = socket.getOutputStream.write(s"$line\n".getBytes(UTF_8))

    def send(fields: (String, Any)*): Unit = write(Json.writeValueAsString(fields.toMap.asJava))

    @scala.annotation.tailrec
    def await(wanted: String): Message = {
      val line = read()
      val message = new Message(Json.readTree(line))
      message.text("event") match {
        case `wanted` => message
        case "ended" | "failed" | "refused" => sys.error(line)
        case _ => await(wanted)
      }
    }
  }
}

/** Fails unless the class path begins with the folder of the argument. */
object ArchiveCheck {
  def main(arguments: Array[String]): Unit = {
    val first = ClassLoader.getSystemResource("")
    if (first == null || first.getProtocol != "file" ||
      !Files.isSameFile(Paths.get(first.toURI), Paths.get(arguments(0)))) {
      System.err.println("this Java does not keep Spark's conf folder first on the class path")
      System.exit(1)
    }
  }
}
