package doyen.host

import java.util.Locale

import scala.collection.JavaConverters._
import scala.collection.mutable

import org.antlr.v4.runtime.{CharStreams, Token}
import org.apache.spark.sql.catalyst.parser.SqlBaseLexer

/**
 * One statement of a query.
 *
 * @param line
 *   where it begins in the query, from 1
 * @param keyword
 *   its first token, in upper case
 * @param markers
 *   the words that follow a colon, in upper case: they include the names of its parameters
 */
private[doyen] final case class SqlStatement(
    text: String,
    line: Int,
    keyword: String,
    markers: Set[String]) {

  def uses(parameter: String): Boolean = markers(parameter.toUpperCase(Locale.ROOT))
}

/** Splits a query at its semicolons. Spark's own lexer says what is quoted or a comment. */
private[doyen] object SqlScript {

  /** Stands for bytes that the server or a client could not decode. */
  private val Undecodable = 0
  private val ByteOrderMark = 0xfeff.toChar.toString

  /** Throws `Refusal`. */
  def split(text: String): List[SqlStatement] = {
    // The lexer knows upper case only, and counts code points.
    val upper = text.map(char => if (char >= 'a' && char <= 'z') char.toUpper else char)
    val codePoints = text.codePoints.toArray
    val statements = mutable.ListBuffer.empty[SqlStatement]
    val tokens = mutable.ArrayBuffer.empty[Token]
    def endStatement(): Unit = if (tokens.nonEmpty) {
      val (first, last) = (tokens.head, tokens.last)
      val markers = tokens.zip(tokens.tail).collect {
        case (colon, name) if colon.getText == ":" =>
          name.getText.replace("`", "").toUpperCase(Locale.ROOT)
      }
      statements += SqlStatement(
        new String(codePoints, first.getStartIndex, last.getStopIndex + 1 - first.getStartIndex),
        first.getLine,
        first.getText,
        markers.toSet)
      tokens.clear()
    }
    for (token <- visibleTokens(upper)) {
      if (token.getType == SqlBaseLexer.SEMICOLON && !isCompound(tokens)) endStatement()
      // Concatenated files have byte order marks between their statements.
      else if (tokens.nonEmpty || token.getText != ByteOrderMark) tokens += token
    }
    endStatement()
    if (statements.isEmpty) throw Refusal.invalid("the query has no statement")
    statements.toList
  }

  private def visibleTokens(text: String): List[Token] = {
    val lexer = new SqlBaseLexer(CharStreams.fromString(text))
    lexer.removeErrorListeners()
    val all: List[Token] = lexer.getAllTokens.asScala.toList
    if (lexer.has_unclosed_bracketed_comment) {
      throw Refusal.invalid(s"the comment that begins in line ${all.last.getLine} has no */")
    }
    val visible = all.filter(_.getChannel == Token.DEFAULT_CHANNEL)
    for (token <- visible.find(_.getText.indexOf(Undecodable) >= 0)) {
      throw Refusal.invalid(
        s"line ${token.getLine} is not valid UTF-8 (is it Latin-1?): save the query as UTF-8")
    }
    visible
  }

  /** `BEGIN ... END`, with or without a label, has semicolons of its own: it takes all the rest. */
  private def isCompound(tokens: collection.Seq[Token]): Boolean =
    tokens.take(3).map(_.getText).toList match {
      case "BEGIN" :: _ | List(_, ":", "BEGIN") => true
      case _ => false
    }
}
