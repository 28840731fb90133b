package doyen.host

import java.io.ByteArrayOutputStream
import java.util.concurrent.ConcurrentHashMap

import scala.collection.JavaConverters._

import com.fasterxml.jackson.databind.node.ObjectNode
import org.apache.spark.TaskContext

/** The beginning of what the threads of a session print during one Scala statement. */
private[doyen] final class CellOutput(val job: String, bytesMax: Int) {
  private val kept = new ByteArrayOutputStream
  private var dropped = 0L

  def write(bytes: Array[Byte], offset: Int, length: Int): Unit = synchronized {
    val count = length.min(bytesMax - kept.size)
    kept.write(bytes, offset, count)
    dropped += length - count
  }

  def result: ObjectNode = synchronized {
    val note = s"\n[doyen: $dropped more bytes are not shown; see the job's log]"
    CellValues.ok("text/plain", kept.toString("UTF-8") + (if (dropped > 0) note else ""), dropped > 0)
  }
}

private[doyen] object CellOutput {
  private val bySession = new ConcurrentHashMap[Long, CellOutput]

  def collect[T](session: Long, output: CellOutput)(work: => T): T = {
    bySession.put(session, output)
    try work
    finally bySession.remove(session)
  }

  /** That of the calling thread's session. Tasks have none, as on an executor with its own JVM. */
  def current: Option[CellOutput] =
    if (bySession.isEmpty || TaskContext.get() != null) None
    else Jobs.owner(Thread.currentThread) match {
      case Some(job) => bySession.values.asScala.find(_.job == job)
      case None => sessionOfThread.flatMap(session => Option(bySession.get(session)))
    }

  /** Sessions share pools, so the code on a thread's stack counts before what it has inherited. */
  private def sessionOfThread: Option[Long] =
    new Throwable().getStackTrace.reverseIterator.map(_.getClassName).find(CellClasses.isCell) match {
      case Some(cell) => ScalaInterpreter.sessionOf(cell)
      case None => Ownership.session
    }
}
