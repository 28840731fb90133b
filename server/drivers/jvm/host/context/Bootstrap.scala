package doyen.host

import java.io.{BufferedReader, File, IOException, InputStreamReader, OutputStream, PrintStream}
import java.net.{HttpURLConnection, Proxy, URI, URLEncoder}
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Files, Paths}
import java.security.{DigestInputStream, MessageDigest}
import java.util.concurrent.{CompletableFuture, TimeUnit}

import scala.io.Source
import scala.util.Try
import scala.util.control.NonFatal

import org.apache.logging.log4j.LogManager
import org.apache.logging.log4j.core.{LogEvent, Logger}
import org.apache.logging.log4j.core.appender.AbstractAppender
import org.apache.logging.log4j.core.config.Property
import org.apache.logging.log4j.core.layout.PatternLayout
import org.apache.spark.{SPARK_VERSION, SparkContext}

/** Not final: the main class on a standalone cluster extends it, to show the launch's tag. */
class Bootstrap

/**
 * The main class in cluster mode. It fetches `doyen` from the server, starts `doyen sidecar`, which
 * starts the driver, and then is the context's JVM as in client mode.
 */
object Bootstrap {
  private val DriverEndsWithinS = 5L

  def main(arguments: Array[String]): Unit = {
    val staging = new Staging(arguments(0), sys.env.getOrElse("DOYEN_LAUNCH_SECRET", ""))
    val (sidecar, lines, address) =
      try attach(staging)
      catch {
        case NonFatal(error) =>
          staging.report(Option(error.getMessage).getOrElse(error.toString))
          throw error
      }
    val driverCode = new CompletableFuture[Int]
    Jobs.background("watch-driver") {
      // Without its sidecar nobody would end this JVM.
      Try(lines.readLine().toInt).fold(_ => Runtime.getRuntime.halt(1), driverCode.complete)
    }
    // Where the container ends with this JVM, the driver must first record why.
    def awaitDriver() = Try(driverCode.get(DriverEndsWithinS, TimeUnit.SECONDS)).getOrElse(1)
    sys.addShutdownHook(awaitDriver())

    val log = new EngineLog(sidecar.getOutputStream)
    useFetchedJar(staging.url)
    val hostCode =
      try Main.run(address)
      finally log.close()
    val code = hostCode.abs.max(awaitDriver())
    // YARN takes an exit for a failure, whatever its code.
    if (code != 0 || !sys.props.get("spark.master").contains("yarn")) sys.exit(code)
  }

  /** Returns when the driver owns the context: the sidecar, its output, and the address file. */
  private def attach(staging: Staging): (Process, BufferedReader, String) = {
    val here = Paths.get("").toAbsolutePath
    val parent = if (Files.isWritable(here)) here else Paths.get(sys.props("java.io.tmpdir"))
    val program = Files.createTempDirectory(parent, "doyen-").resolve("doyen").toFile
    program.getParentFile.deleteOnExit()
    program.deleteOnExit()
    staging.fetchProgram(program, sys.env.getOrElse("DOYEN_LAUNCH_PROGRAMS", "").split(',').toSet)
    checkRuns(program)
    val home = sys.env.get("SPARK_HOME").orElse(
      Try(jarOf(classOf[SparkContext]).getCanonicalFile.getParentFile.getParent).toOption)
    val command = Seq(program.getPath, "sidecar", "--staging", staging.url) ++
      Seq("--program", program.getPath, "--spark-version", SPARK_VERSION) ++
      home.toSeq.flatMap(Seq("--spark-home", _))
    val sidecar =
      new ProcessBuilder(command: _*).redirectError(ProcessBuilder.Redirect.INHERIT).start()
    val lines = new BufferedReader(new InputStreamReader(sidecar.getInputStream, UTF_8))
    Option(lines.readLine()).filter(_.startsWith("/")) match {
      case Some(address) => (sidecar, lines, address)
      case None => throw new IOException("Doyen's driver did not start; see the lines above")
    }
  }

  /** The loader's complaint, as about an old C library, reaches the context's creator. */
  private def checkRuns(program: File): Unit = {
    val process = new ProcessBuilder(program.getPath, "version").redirectErrorStream(true).start()
    val output = Source.fromInputStream(process.getInputStream, "ISO-8859-1").mkString.trim
    if (process.waitFor() != 0) {
      throw new IOException(
        "the server's program does not run on the worker; put a build that does into " +
          s"doyen.cluster-mode.programs-dir: $output")
    }
  }

  /**
   * Executors get Doyen's jar from this JVM: the staging port serves it only for the launch, and
   * only the driver's pod mounts its parts.
   */
  private def useFetchedJar(staging: String): Unit = for (jars <- sys.props.get("spark.jars")) {
    val own = jarOf(classOf[Bootstrap]).toURI.toString
    val served = jars.split(',').map {
      case jar if jar.startsWith(staging) || jar.endsWith("/doyen-host.jar") => own
      case jar if jar.matches("local:.*/doyen-part-\\d+\\.jar") => jar.replaceFirst("local", "file")
      case jar => jar
    }
    sys.props("spark.jars") = served.distinct.mkString(",")
  }

  private def jarOf(loaded: Class[_]): File =
    new File(loaded.getProtectionDomain.getCodeSource.getLocation.toURI)
}

/** The staging port of the server that submitted this application. */
private final class Staging(val url: String, secret: String) {
  private val TimeoutMs = 30000
  private val token = hex(sha256.digest(s"token:$secret".getBytes(UTF_8)))

  /** `checksums` came through the cluster manager, so this connection cannot change them. */
  def fetchProgram(file: File, checksums: Set[String]): Unit = {
    def property(name: String) = URLEncoder.encode(sys.props(name), "UTF-8")
    val connection = open(s"doyen?os=${property("os.name")}&arch=${property("os.arch")}")
    if (connection.getResponseCode != HttpURLConnection.HTTP_OK) {
      val why = Option(connection.getErrorStream).map(Source.fromInputStream(_, "UTF-8").mkString)
      throw new IOException(why.getOrElse(s"$url answered ${connection.getResponseCode}"))
    }
    val digest = sha256
    Files.copy(new DigestInputStream(connection.getInputStream, digest), file.toPath)
    if (!checksums(hex(digest.digest()))) {
      throw new IOException(
        "the program has another SHA-256 on the worker than on the server: it was altered on " +
          s"its way from $url, or replaced during the launch")
    }
    file.setExecutable(true)
  }

  /** Tells the server why no driver starts, if it still listens. */
  def report(why: String): Unit = Try {
    val connection = open("failure")
    connection.setDoOutput(true)
    connection.getOutputStream.write(why.take(4096).getBytes(UTF_8))
    connection.getResponseCode
  }

  private def sha256 = MessageDigest.getInstance("SHA-256")

  private def hex(bytes: Array[Byte]) = bytes.map(byte => f"${byte & 0xff}%02x").mkString

  private def open(name: String): HttpURLConnection = {
    val connection = new URI(s"$url/$name").toURL.openConnection(Proxy.NO_PROXY)
    connection.setConnectTimeout(TimeoutMs)
    connection.setReadTimeout(TimeoutMs)
    connection.setRequestProperty("Authorization", s"Bearer $token")
    connection.asInstanceOf[HttpURLConnection]
  }
}

private object EngineLog {

  /** Gets the output too. It is set once the JVM runs an application. */
  @volatile var run = Option.empty[RunOutput]
}

/** Copies what this JVM prints or logs to the sidecar, and so to the driver's `engine.log`. */
private final class EngineLog(sidecar: OutputStream) {
  System.setOut(copying(System.out, StandardStream.Out))
  System.setErr(copying(System.err, StandardStream.Err))
  // Log4j's console appender keeps the stream that it started with.
  LogManager.getRootLogger match {
    case root: Logger =>
      val appender = new Appender
      appender.start()
      root.addAppender(appender)
    case _ => // The site has replaced Log4j.
  }

  /** Tells the sidecar that Spark has stopped. */
  def close(): Unit = Try(sidecar.close())

  private def send(to: StandardStream, bytes: Array[Byte], offset: Int, length: Int): Unit = Try {
    EngineLog.run.foreach(_.write(to, bytes, offset, length))
    sidecar.write(bytes, offset, length)
    sidecar.flush()
  }

  private def copying(original: PrintStream, stream: StandardStream): PrintStream = {
    val both = new OutputStream {
      override def write(byte: Int): Unit = write(Array(byte.toByte), 0, 1)

      override def write(bytes: Array[Byte], offset: Int, length: Int): Unit = {
        original.write(bytes, offset, length)
        send(stream, bytes, offset, length)
      }
    }
    new PrintStream(both, true, "UTF-8")
  }

  private final class Appender
      extends AbstractAppender("engine", null, null, true, Property.EMPTY_ARRAY) {
    private val layout =
      PatternLayout.newBuilder().withPattern("%d{ISO8601} %p %c{1}: %m%n%ex").build()

    override def append(event: LogEvent): Unit = {
      val line = layout.toSerializable(event).getBytes(UTF_8)
      send(StandardStream.Err, line, 0, line.length)
    }
  }
}
