package doyen.host

import java.lang.reflect.InvocationTargetException

import scala.util.Try

/** The job is rejected before it runs. `reason` is that of the driver's `JobRefusal`. */
private[doyen] final class Refusal(val reason: String, val error: Option[Map[String, String]])
    extends Exception(error.fold(reason)(_("message")), null, false, false)

private[doyen] object Refusal {
  def classNotFound = new Refusal("class-not-found", None)

  def wrongType = new Refusal("wrong-type", None)

  def invalid(problems: String) =
    new Refusal("validation-failed", Some(Errors.plain("java.lang.Throwable", problems)))

  def loading(message: String) =
    new Refusal("loading-failed", Some(Errors.plain("doyen.LoadingFailed", message)))

  def loading(cause: Throwable, jars: JarSet) =
    new Refusal("loading-failed", Some(Errors.ofJob(cause, jars)))
}

/** Exceptions in the form of the REST API: message, class and stack. */
private[doyen] object Errors {
  private val MessageCharsMax = 2000
  private val StackCharsMax = 12000
  private val CausesMax = 8

  /** Of each exception the top frames are shown, and below them only the job's own. */
  private val TopFrames = 6
  private val OwnFramesMax = 20

  private val PythonRaised = """(?s)Traceback \(most recent call last\):.*?\n(\S[^\n]*)""".r

  def plain(errorClass: String, message: String): Map[String, String] =
    Map("message" -> message.take(MessageCharsMax), "errorClass" -> errorClass, "stack" -> "")

  /** Also names the jar that is to blame, if there is one. Call it on the job's thread. */
  def ofJob(thrown: Throwable, jars: JarSet): Map[String, String] = {
    val error = describe(thrown, jars.contains)
    Try(Conflicts.explain(causes(thrown), jars)).getOrElse(None).fold(error) { why =>
      error + ("message" -> s"${error("message").take(MessageCharsMax - why.length - 1)}\n$why")
    }
  }

  /** @param isOwn whether the class of this name belongs to the job */
  def describe(thrown: Throwable, isOwn: String => Boolean): Map[String, String] = {
    val chain = causes(unwrap(thrown))
    val (error, root) = (chain.head, chain.last)
    // Spark wraps what a task threw in text about stages and attempts.
    val isWrapper = (error ne root) && error.getClass.getName.startsWith("org.apache.spark.")
    val text = if (isWrapper) s"${title(root)}\n${messageOf(error)}" else messageOf(error)
    // A Python task's traceback ends with its cause, which the limit would cut off.
    val raised = PythonRaised.findAllMatchIn(messageOf(root)).toList.lastOption.map(_.group(1))
    val message = raised.fold(text)(line => s"$line\n$text")
    val shown = if (chain.size > CausesMax) chain.take(CausesMax - 1) :+ root else chain
    val stack = shown.map(trace(_, isOwn).take(StackCharsMax / shown.size))
    plain(error.getClass.getName, message) + ("stack" -> stack.mkString("\nCaused by: "))
  }

  def causes(error: Throwable): List[Throwable] =
    Iterator.iterate(error)(_.getCause).takeWhile(_ != null).take(100).toList.distinct

  def title(error: Throwable): String = s"${error.getClass.getName}: ${messageOf(error)}"

  private def unwrap(error: Throwable): Throwable = error match {
    case _: InvocationTargetException | _: ExceptionInInitializerError if error.getCause != null =>
      unwrap(error.getCause)
    case _ => error
  }

  /** Without the stack traces that Spark pastes into messages. A job's `getMessage` may throw. */
  def messageOf(error: Throwable): String = {
    val message =
      try Option(error.getMessage)
      catch { case _: Throwable => None }
    val lines = message.getOrElse(error.getClass.getName).split("\n", -1)
    lines.filterNot(_.startsWith("\tat ")).mkString("\n").stripSuffix("Driver stacktrace:").trim
  }

  private def trace(error: Throwable, isOwn: String => Boolean): String = {
    val (top, rest) = error.getStackTrace.toList.splitAt(TopFrames)
    val own = rest.filter(frame => isOwn(frame.getClassName)).take(OwnFramesMax)
    val omitted = if (rest.size > own.size) List(s"\t... ${rest.size - own.size} more") else Nil
    (title(error).take(500) :: (top ++ own).map(frame => s"\tat $frame") ++ omitted).mkString("\n")
  }
}
