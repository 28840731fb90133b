package doyen.host

import java.util.Locale

import scala.collection.mutable

import org.antlr.v4.runtime.{CharStreams, CommonToken, Token}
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

/**
 * Splits a query at its semicolons. Spark's own lexer says what is quoted or a comment.
 *
 * In `SET key=value`, `ADD`, `LIST` and `REFRESH path`, a comment begins only at the start of a
 * line or as a word of its own, so `SET bucket=logs--eu` keeps its value. `BEGIN ... END` must be
 * the last statement, and Spark collects its rows in the driver's heap.
 */
private[doyen] object SqlScript {

  /** Stands for bytes that the server or a client could not decode. */
  private val Undecodable = 0
  private val ByteOrderMark = 0xfeff.toChar.toString
  private val CommentMarkers = Set("--", "/*")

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
    val input = CharStreams.fromString(upper)
    val lexer = new SqlBaseLexer(input)
    lexer.removeErrorListeners()
    while (input.index < input.size) {
      if (isMarkerInWord(codePoints, input.index) && takesRawText(tokens)) tokens += character(lexer)
      else for (token <- visibleToken(lexer)) {
        if (token.getType == SqlBaseLexer.SEMICOLON && !isCompound(tokens)) endStatement()
        // Concatenated files have byte order marks between their statements.
        else if (tokens.nonEmpty || token.getText != ByteOrderMark) tokens += token
      }
    }
    endStatement()
    if (statements.isEmpty) throw Refusal.invalid("the query has no statement")
    statements.toList
  }

  /** Reads a token. Returns nothing for space or a comment. */
  private def visibleToken(lexer: SqlBaseLexer): Option[Token] = {
    val token = lexer.nextToken()
    if (lexer.has_unclosed_bracketed_comment) {
      throw Refusal.invalid(s"the comment that begins in line ${token.getLine} has no */")
    }
    val isVisible = token.getChannel == Token.DEFAULT_CHANNEL && token.getType != Token.EOF
    if (isVisible && token.getText.indexOf(Undecodable) >= 0) {
      throw Refusal.invalid(
        s"line ${token.getLine} is not valid UTF-8 (is it Latin-1?): save the query as UTF-8")
    }
    Some(token).filter(_ => isVisible)
  }

  /** Reads one character as a token without a meaning. */
  private def character(lexer: SqlBaseLexer): Token = {
    val token = new CommonToken(SqlBaseLexer.UNRECOGNIZED, "")
    token.setStopIndex(lexer.getInputStream.index)
    lexer.getInputStream.consume()
    token
  }

  /** Spark takes the rest of these statements as it is: a setting, or paths. */
  private def takesRawText(tokens: collection.Seq[Token]): Boolean =
    tokens.take(3).map(_.getText).toList match {
      case List("SET", _, "." | "=" | ":") => true
      case "SET" :: ("VAR" | "VARIABLE" | "TIME" | "CATALOG") :: _ => false
      case "REFRESH" :: ("TABLE" | "FUNCTION") :: _ => false
      case "REFRESH" :: path :: _ => !path.startsWith("'") && !path.startsWith("\"")
      case ("SET" | "ADD" | "LIST") :: _ :: _ => true
      case _ => false
    }

  /** Whether a comment's marker is here that neither stands alone nor begins its line. */
  private def isMarkerInWord(text: Array[Int], at: Int): Boolean = {
    def isSpace(index: Int) = index >= text.length || Character.isWhitespace(text(index))
    def beginsLine = (at - 1 to 0 by -1).iterator.takeWhile(isSpace).exists(text(_) == '\n')
    at > 0 && at + 1 < text.length && CommentMarkers(new String(text, at, 2)) &&
    !(isSpace(at - 1) && isSpace(at + 2)) && !beginsLine
  }

  /** `BEGIN ... END`, with or without a label, has semicolons of its own: it takes all the rest. */
  private def isCompound(tokens: collection.Seq[Token]): Boolean =
    tokens.take(3).map(_.getText).toList match {
      case "BEGIN" :: _ | List(_, ":", "BEGIN") => true
      case _ => false
    }
}
