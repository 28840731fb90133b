package doyen.host

import java.time.{LocalDate, LocalDateTime, OffsetDateTime}
import java.util.Base64

import scala.collection.JavaConverters._
import scala.util.control.NonFatal

import com.fasterxml.jackson.databind.JsonNode

/** The named parameters of a query, as the values from which Spark makes literals. */
private[doyen] object SqlParameters {
  private val DecimalDigitsMax = 38

  private final class Type(val expected: String, val parse: String => Any)

  private val Types = Map(
    "string" -> new Type("text", text => text),
    "boolean" -> new Type("true or false", _.toBoolean),
    "int" -> new Type("an integer of 32 bits", _.toInt),
    "bigint" -> new Type("an integer of 64 bits", _.toLong),
    "double" -> new Type("a number, NaN, Infinity or -Infinity", double),
    "decimal" -> new Type(s"a number of at most $DecimalDigitsMax digits", decimal),
    "date" -> new Type("a date such as 2026-01-31", text => LocalDate.parse(text)),
    "timestamp" -> new Type(
      "a time with its offset, such as 2026-01-31T12:00:00Z, in whole microseconds",
      text => OffsetDateTime.parse(isoTime(text)).toInstant),
    "timestamp_ntz" -> new Type(
      "a time without an offset, such as 2026-01-31T12:00:00, in whole microseconds",
      text => LocalDateTime.parse(isoTime(text))),
    "binary" -> new Type("Base64", text => Base64.getDecoder.decode(text)))

  /** Reads `{"name": {"type": "date", "value": "2026-01-31"}}`. Throws `Refusal`. */
  def read(parameters: JsonNode): Map[String, Any] = {
    if (!parameters.isObject && !parameters.isMissingNode) {
      throw Refusal.invalid("the parameters must be an object")
    }
    parameters.fieldNames.asScala.map(name => name -> value(name, parameters.get(name))).toMap
  }

  private def value(name: String, parameter: JsonNode): Any = {
    val (typeName, value) = (parameter.path("type").asText, parameter.path("value"))
    val known = Types.getOrElse(
      typeName,
      throw Refusal.invalid(
        s"the parameter $name has the type `$typeName`: expected one of " +
          Types.keys.toList.sorted.mkString(", ")))
    // The value may be a secret.
    def invalid =
      Refusal.invalid(s"the parameter $name is no $typeName: expected ${known.expected}")
    if (value.isNull) null
    else if (!value.isTextual) throw invalid
    else
      try known.parse(value.asText)
      catch { case NonFatal(_) => throw invalid }
  }

  private def double(text: String): Double = {
    val number = text.toDouble
    require(!number.isInfinite || text.endsWith("Infinity"))
    number
  }

  private def decimal(text: String): java.math.BigDecimal = {
    val number = new java.math.BigDecimal(text)
    val whole = number.precision.toLong - number.scale
    require(whole.max(0L) + number.scale.max(0) <= DecimalDigitsMax)
    number.setScale(number.scale.max(0))
  }

  /** Spark would cut nanoseconds off. */
  private def isoTime(text: String): String = {
    require(!text.matches(".*\\.\\d{6}0*[1-9].*"))
    text.replaceFirst(" ", "T")
  }
}
