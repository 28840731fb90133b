package doyen.host

import java.io.{BufferedReader, File, PrintWriter, StringReader, StringWriter}
import java.net.URLClassLoader
import java.util.concurrent.atomic.AtomicInteger

import scala.annotation.tailrec
import scala.collection.concurrent.TrieMap
import scala.tools.nsc.Settings
import scala.tools.nsc.interpreter.{IMain, Results => Outcomes}
import scala.util.Try

import com.fasterxml.jackson.databind.node.ObjectNode
import org.apache.spark.sql.doyen.SessionInternals

/**
 * The Scala interpreter of one session: Spark's REPL without its prompt. Its classes differ between
 * Scala 2.12 and 2.13, so some are called by name. Use it on one thread, with an active session.
 */
private[doyen] final class ScalaInterpreter(session: Long, jars: JarSet, loader: ClassLoader) {
  import ScalaInterpreter._

  /** What the REPL itself prints: echoes and errors. */
  private val messages = new StringWriter
  private val main = create()

  for (line <- Prelude if interpret(line) != Outcomes.Success) {
    throw new IllegalStateException(s"the Scala interpreter did not start: ${takeMessages()}")
  }
  takeMessages()

  /**
   * Runs the top-level statements of a cell one by one, as the prompt does: Spark cannot encode a
   * case class in the step that defines it.
   *
   * @return
   *   the output, unless it is what was printed
   */
  def run(code: String, json: CellJson, isCancelled: () => Boolean): Option[ObjectNode] = {
    @tailrec
    def next(pending: String, lines: List[String], last: Option[ObjectNode]): Option[ObjectNode] =
      lines match {
        case _ if last.exists(_.has("ename")) => last
        case _ if isCancelled() => Some(CellValues.error("Error", "the statement was cancelled"))
        case Nil if isBlank(pending) => last
        case Nil => Some(CellValues.error("Error", "incomplete statement"))
        case line :: rest if isBlank(pending) && line.startsWith("%") =>
          next("", rest, Some(magic(line, json)))
        case line :: _ if isBlank(pending) && line.matches(":[a-z].*") =>
          Some(CellValues.error("Error", s"${line.trim}: a session has no commands of the prompt"))
        case line :: rest if isBlank(pending + line) || continues(rest) =>
          next(s"$pending$line\n", rest, last)
        case line :: rest =>
          interpret(pending + line) match {
            case Outcomes.Incomplete => next(s"$pending$line\n", rest, last)
            case Outcomes.Error => Some(CellValues.error("Error", takeMessages()))
            case _ =>
              print(takeMessages())
              next("", rest, None)
          }
      }
    next("", code.trim.split("\r?\n").toList, None)
  }

  /** The names that continue the end of the code. */
  def complete(code: String): List[String] = {
    def named(name: String) = Class.forName(s"scala.tools.nsc.interpreter.$name")
    val completer = Try(named("PresentationCompilerCompleter")).map { found =>
      found.getConstructors.head.newInstance(main)
    }.getOrElse {
      val accumulator = named("shell.Accumulator").getConstructor().newInstance()
      named("shell.ReplCompletion").getConstructors.head
        .newInstance(main, accumulator.asInstanceOf[AnyRef])
    }.asInstanceOf[AnyRef]
    reserveLines()
    val cursor = Int.box(code.length)
    val found = call(completer, "complete", classOf[String] -> code, classOf[Int] -> cursor)
    takeMessages()
    val prefix = code.reverse.takeWhile(Character.isJavaIdentifierPart).reverse
    val names = call(found, "candidates").asInstanceOf[List[AnyRef]].map {
      case name: String => name
      case candidate => call(candidate, "name").toString
    }
    names.filter(name => name.nonEmpty && name.startsWith(prefix)).distinct.sorted
  }

  def close(): Unit = {
    main.close()
    val blocks = sessionsByBlock.filter(_._2 == session).keySet
    def isOwnLine(line: Int) = blocks(line / LinesPerStep)
    jars.cells.release(isOwnLine)
    sessionsByBlock --= blocks
    CellClasses.deleteUnneeded(isOwnLine)
  }

  private def magic(line: String, json: CellJson) = line.tail.trim.split("\\s+", 2) match {
    case Array(name @ ("json" | "table"), argument) =>
      val outcome = interpret(s"_root_.doyen.host.CellGuard.keep($argument)")
      val said = takeMessages()
      if (outcome == Outcomes.Incomplete) CellValues.error("Error", "incomplete statement")
      else if (outcome == Outcomes.Error) CellValues.error("Error", said)
      else if (name == "json") CellValues.ok(CellValues.Json, json(CellGuard.take()))
      else CellValues.ok(CellValues.Table, json.table(CellGuard.take()))
    case _ =>
      CellValues.error("UnknownMagic", s"unknown magic $line: there are %json NAME and %table NAME")
  }

  private def interpret(code: String): Outcomes.Result = {
    reserveLines()
    main.interpret(code)
  }

  /** The number of a line names its classes, which must differ from those of all other sessions. */
  private def reserveLines(): Unit = {
    val block = nextBlock.incrementAndGet()
    sessionsByBlock(block) = session
    while (main.naming.freshLineId() < block * LinesPerStep) {}
  }

  private def takeMessages(): String =
    try messages.toString
    finally messages.getBuffer.setLength(0)

  private def create(): IMain = {
    val folder = CellClasses.folder.getOrElse {
      throw new IllegalStateException("the context's factory has removed Doyen from spark.plugins")
    }
    val loaders = Iterator.iterate(jars.base)(_.getParent).takeWhile(_ != null)
    val urls = loaders.collect { case loader: URLClassLoader => loader.getURLs.toList }.flatten
    val files = urls.filter(_.getProtocol == "file").map(url => new File(url.toURI).getPath)
    val settings = new Settings
    settings.processArguments(List("-Yrepl-class-based", "-Yrepl-outdir", folder.getPath), true)
    // Clients parse what their code prints, and Scala 2.13 warns of their `collect` without `()`.
    settings.processArguments(List("-Wconf:cat=deprecation:s"), true)
    settings.usejavacp.value = true
    settings.classpath.value = files.mkString(File.pathSeparator)
    settings.embeddedDefaults(loader)
    val loop = Class.forName("org.apache.spark.repl.SparkILoop")
      .getConstructor(classOf[BufferedReader], classOf[PrintWriter])
      .newInstance(new BufferedReader(new StringReader("")), new PrintWriter(messages, true))
      .asInstanceOf[AnyRef]
    if (scala.util.Properties.versionNumberString.startsWith("2.12.")) {
      call(loop, "settings_$eq", classOf[Settings] -> settings)
      call(loop, "createInterpreter")
    } else call(loop, "createInterpreter", classOf[Settings] -> settings)
    val made = call(loop, "intp").asInstanceOf[IMain]
    SessionInternals.detachLoader(made)
    made
  }
}

private object ScalaInterpreter {

  /** One step of the REPL takes a few numbers: for its code, and to bind an exception. */
  private val LinesPerStep = 10
  private val nextBlock = new AtomicInteger
  private val sessionsByBlock = TrieMap.empty[Int, Long]
  private val LineClass = """\$line(\d+)\..*""".r

  private val Prelude = List(
    "@transient val spark = org.apache.spark.sql.SparkSession.active; " +
      "@transient val sc = spark.sparkContext; @transient val sqlContext = spark.sqlContext",
    "import org.apache.spark.SparkContext._, spark.implicits._, spark.sql, " +
      "org.apache.spark.sql.functions._")

  private val Continuation = """\.(?!\d)|(else|catch|finally|extends|with|yield|match)\b""".r.pattern

  /** The open session whose statement has defined this class. */
  def sessionOf(className: String): Option[Long] = className match {
    case LineClass(line) => sessionsByBlock.get(line.toInt / LinesPerStep)
    case _ => None
  }

  private def isBlank(code: String) = firstCode(code.split('\n').toList).isEmpty

  /** Whether the next line belongs to a statement that would be complete without it. */
  private def continues(lines: List[String]) =
    firstCode(lines).exists(Continuation.matcher(_).lookingAt)

  /** The rest of the line after spaces and comments, which nest. An open comment counts as code. */
  @tailrec
  private def firstCode(lines: List[String], at: Int = 0, depth: Int = 0): Option[String] =
    lines match {
      case Nil => if (depth > 0) Some("") else None
      case line :: rest =>
        if (at >= line.length || depth == 0 && line.startsWith("//", at)) firstCode(rest, 0, depth)
        else if (line.startsWith("/*", at)) firstCode(lines, at + 2, depth + 1)
        else if (depth > 0 && line.startsWith("*/", at)) firstCode(lines, at + 2, depth - 1)
        else if (depth > 0 || line.charAt(at) <= ' ') firstCode(lines, at + 1, depth)
        else Some(line.substring(at))
    }

  private def call(owner: AnyRef, name: String, arguments: (Class[_], AnyRef)*): AnyRef =
    owner.getClass.getMethod(name, arguments.map(_._1): _*).invoke(owner, arguments.map(_._2): _*)
}
