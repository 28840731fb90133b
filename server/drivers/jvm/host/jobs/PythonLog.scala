package doyen.host

import java.io.IOException
import java.nio.ByteBuffer
import java.nio.channels.FileChannel
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Paths, StandardOpenOption}

/** The pipe that takes the output of a Python process to the log of its job. */
private[doyen] final class PythonLog(pipe: String) {

  /** Once the process is gone, the line goes to the context's log. */
  def note(text: String): Unit =
    try {
      // Opened only for writing, it would wait for a reader.
      val channel = FileChannel.open(Paths.get(pipe), StandardOpenOption.READ, StandardOpenOption.WRITE)
      try channel.write(ByteBuffer.wrap(s"doyen: $text\n".getBytes(UTF_8)))
      finally channel.close()
    } catch { case _: IOException => System.err.println(s"doyen: $text") }
}
