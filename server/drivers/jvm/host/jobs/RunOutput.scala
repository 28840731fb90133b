package doyen.host

import java.io.{File, FileInputStream, FileOutputStream, IOException, RandomAccessFile}
import java.util.Collections
import java.util.concurrent.locks.LockSupport

import com.fasterxml.jackson.databind.ObjectMapper
import org.apache.commons.io.IOUtils

/**
 * The named pipes through which the driver takes an application's output. Writing to a stream
 * blocks while the stores are behind; notes and warnings do not wait for them. Each method returns
 * false if the run has ended.
 *
 * @param jobFile
 *   any of the driver's files of this job, such as its result
 */
private[doyen] final class RunOutput(jobFile: String) {
  private val TextMax = 8000
  private val OrderTimeoutNs = 20L * 1000 * 1000

  val folder = new File(jobFile.take(jobFile.lastIndexOf('.')) + ".output")

  private val stdout = new Pipe("stdout")
  private val stderr = new Pipe("stderr")
  private val events = new Pipe("events")
  @volatile private var last = events

  def write(stream: StandardStream, bytes: Array[Byte], offset: Int, length: Int): Boolean =
    (if (stream == StandardStream.Out) stdout else stderr).write(bytes, offset, length)

  /** Writes the line `doyen: TEXT` to standard error. */
  def note(text: String): Boolean = send("note", text)

  /** The same, and adds the text to the job's report. */
  def warn(text: String): Boolean = send("warning", text)

  /** A thread has printed to another log what may be this run's standard output. */
  def reportSharedThread(): Boolean = send("loss", "shared-thread")

  /** It waits for writers. */
  def close(): Unit = List(stdout, stderr, events).foreach(_.close())

  /** `run` gets an entry for Python's path that sends a script's standard error to `System.err`. */
  def withScriptErrors(run: String => Unit): Unit = {
    val pipe = new File(folder, "script-stderr")
    // The reader would see the pipe's end until the script has opened it.
    val writer = new RandomAccessFile(pipe, "rw")
    val reader = new FileInputStream(pipe)
    Jobs.background(ScriptOutput.ThreadName) {
      try IOUtils.copyLarge(reader, System.err)
      finally reader.close()
    }
    try run(new File(folder, "site.zip").getPath)
    finally writer.close()
  }

  private def send(event: String, text: String): Boolean = {
    val fields = Collections.singletonMap(event, Channel.toJava(text.take(TextMax)))
    val line = RunOutput.Json.writeValueAsBytes(fields) :+ '\n'.toByte
    events.write(line, 0, line.length)
  }

  private final class Pipe(name: String) {
    private val output = new FileOutputStream(new File(folder, name))
    private val unread = new FileInputStream(output.getFD)

    def write(bytes: Array[Byte], offset: Int, length: Int): Boolean =
      try {
        if (last ne this) last.awaitReader()
        last = this
        synchronized(output.write(bytes, offset, length))
        true
      } catch { case _: IOException => false }

    def close(): Unit = synchronized(output.close())

    /** The merged log has the order in which the driver reads the pipes. */
    private def awaitReader(): Unit = {
      val start = System.nanoTime
      while (unread.available > 0 && System.nanoTime - start < OrderTimeoutNs) {
        LockSupport.parkNanos(20000)
      }
    }
  }
}

private object RunOutput {
  private lazy val Json = new ObjectMapper
}

private[doyen] sealed trait StandardStream

private[doyen] object StandardStream {
  case object Out extends StandardStream
  case object Err extends StandardStream
}
