package doyen.host

import com.fasterxml.jackson.databind.ObjectMapper
import com.fasterxml.jackson.databind.node.ObjectNode

/** The outputs of Scala and SQL statements, in Livy's form. */
private[doyen] object CellValues {
  val Json = "application/json"
  val Table = "application/vnd.livy.table.v1+json"

  private val MessageCharsMax = 64 * 1024

  val mapper = new ObjectMapper
  private val json = new CellJson(isExact = false)

  def ok(mime: String, data: Any, isTruncated: Boolean = false): ObjectNode = {
    val output = fields("status" -> "ok", "data" -> Map(mime -> data))
    if (isTruncated) output.put("truncated", true) else output
  }

  /** Of the REPL, whose first line is the message. */
  def error(name: String, text: String): ObjectNode = {
    val lines = text.trim.split("\n").toList
    failure(name, lines.head, lines.tail)
  }

  /** With the whole message, since some clients show nothing else. */
  def thrown(error: Throwable): ObjectNode = {
    val message = Errors.messageOf(error).take(MessageCharsMax)
    val root = Errors.causes(error).last
    val isShown = (root eq error) || message.contains(Errors.messageOf(root))
    val cause = if (isShown) "" else s"\nCaused by: ${Errors.title(root).take(MessageCharsMax)}"
    val stack = Errors.describe(error, CellClasses.isCell)("stack")
    failure("Error", message + cause, stack.split("\n").toList)
  }

  def fields(entries: (String, Any)*): ObjectNode = json.fields(entries: _*)

  private def failure(name: String, message: String, traceback: List[String]) = fields(
    "status" -> "error",
    "ename" -> name,
    "evalue" -> message,
    "traceback" -> traceback.map(_ + "\n"))
}
