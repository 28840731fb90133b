package doyen.host

import java.io.{BufferedReader, IOException, InputStreamReader}
import java.net.{InetAddress, Socket}
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Files, Paths}

import scala.collection.JavaConverters._

import com.fasterxml.jackson.core.{JacksonException, StreamReadConstraints}
import com.fasterxml.jackson.databind.{JsonNode, ObjectMapper}

/**
 * The connection to `doyen driver`: JSON lines over loopback TCP. It does not matter which of the
 * two processes started the other.
 *
 * @param addressFile
 *   a private file with the driver's port and the secret that it expects, one a line
 */
private[doyen] final class Channel(addressFile: String) {
  private val mapper = new ObjectMapper
  private val address = Files.readAllLines(Paths.get(addressFile))
  private val socket = new Socket(InetAddress.getByName("127.0.0.1"), address.get(0).toInt)
  private val input = new BufferedReader(new InputStreamReader(socket.getInputStream, UTF_8))
  // The server limits the code of a statement, and allows more than Jackson's default.
  mapper.getFactory.setStreamReadConstraints(
    StreamReadConstraints.builder().maxStringLength(Int.MaxValue).build())
  socket.setTcpNoDelay(true)
  write(address.get(1).getBytes(UTF_8))

  /** The next command; `None` when the driver is gone. */
  def receive(): Option[Message] =
    try Option(input.readLine()).map(line => new Message(mapper.readTree(line)))
    catch {
      // Jackson's message quotes the line, which may hold a secret.
      case error: JacksonException =>
        System.err.println(s"doyen: a command of the driver cannot be read: ${error.getClass.getName}")
        None
      case _: IOException => None
    }

  /** Values may be strings, numbers, booleans, options, sequences and maps. */
  def send(event: String, fields: (String, Any)*): Unit =
    write(mapper.writeValueAsBytes(Channel.toJava(fields.toMap + ("event" -> event))))

  def close(): Unit = socket.close()

  private def write(line: Array[Byte]): Unit = synchronized {
    // The reading thread notices that the driver is gone, and ends the JVM.
    try socket.getOutputStream.write(line :+ '\n'.toByte)
    catch { case _: IOException => }
  }
}

private[doyen] object Channel {
  def toJava(value: Any): Any = value match {
    case map: Map[_, _] => map.map { case (key, item) => key.toString -> toJava(item) }.asJava
    case items: Seq[_] => items.map(toJava).asJava
    case option: Option[_] => option.map(toJava).orNull
    // Half a surrogate pair is no valid JSON text for the driver.
    case text: String => new String(text.getBytes(UTF_8), UTF_8)
    case other => other
  }
}

/** A JSON object from the driver. */
private[doyen] final class Message(node: JsonNode) {
  def text(name: String): String = node.get(name).asText

  def optional(name: String): Option[String] =
    Option(node.get(name)).filterNot(_.isNull).map(_.asText)

  def number(name: String): Long = node.get(name).asLong

  def flag(name: String): Boolean = node.path(name).asBoolean

  def texts(name: String): List[String] = node.path(name).asScala.map(_.asText).toList

  def messages(name: String): List[Message] = node.path(name).asScala.map(new Message(_)).toList

  def map(name: String): Map[String, String] = {
    val entries = node.path(name)
    entries.fieldNames.asScala.map(key => key -> entries.get(key).asText).toMap
  }
}
