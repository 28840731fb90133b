package doyen.host

import java.io.{FileOutputStream, StringReader}
import java.util.concurrent.{ConcurrentHashMap, Executors}

import scala.collection.JavaConverters._
import scala.collection.mutable

import com.fasterxml.jackson.databind.node.ObjectNode
import org.apache.spark.sql.doyen.SessionInternals

/** Runs Scala and SQL statements, those of each session on one thread. Only the host calls it. */
private[doyen] final class Statements(shared: Shared, output: JobOutput) {

  /** How long a statement may take to notice that its Spark jobs were cancelled, or an interrupt. */
  private val GraceMs = 500L

  /** The Scala compiler recurses deeply. */
  private val StackBytes = 8L << 20

  private val workers = mutable.Map.empty[Long, Worker]
  private val running = new ConcurrentHashMap[String, Run]

  def start(request: Message): Unit = {
    val number = request.number("session")
    val session = shared.sessions(number, request.flag("attached"))
    val run = new Run(request, workers.getOrElseUpdate(number, new Worker(number, session)))
    running.put(run.job.id, run)
    run.worker.thread.execute(() => run.run())
  }

  def kill(id: String): Unit = Option(running.get(id)).foreach(_.kill())

  def close(number: Long): Unit = {
    for (worker <- workers.remove(number)) {
      running.values.asScala.filter(_.worker eq worker).foreach(_.kill())
      worker.thread.execute(() => worker.close())
      worker.thread.shutdown()
    }
    shared.sessions.close(number)
  }

  private final class Worker(val number: Long, val session: Session) {
    val thread = Executors.newSingleThreadExecutor { (work: Runnable) =>
      val made = new Thread(null, work, s"session-$number", StackBytes)
      made.setDaemon(true)
      made
    }
    private var started = Option.empty[ScalaInterpreter]

    def interpreter: ScalaInterpreter = {
      if (started.isEmpty) {
        val loader = session.withAddedJars(shared.jars.view)
        started = Some(new ScalaInterpreter(number, shared.jars, loader))
      }
      started.get
    }

    /** A thread that a statement has started keeps its job, and through that this worker. */
    def close(): Unit =
      try started.foreach(_.close())
      finally started = None
  }

  private final class Run(request: Message, val worker: Worker) {
    val job: Job = Jobs.begin(request.text("job"), None, shared.jars)

    private val isSql = request.text("kind") == "sql"
    private val isExact = request.flag("exact")
    @volatile private var isKilled = false
    private var thread = Option.empty[Thread]
    private var hasReturned = false

    job.interrupt = () => interrupt()

    /** Goes on for as long as the code does: a thread cannot be forced to end. */
    def kill(): Unit = if (!isKilled) {
      isKilled = true
      Jobs.background(s"kill-${job.id}") {
        // Code that polls its stream would take a cancelled one for complete.
        if (!Jobs.hasStreams(job) && cancelInSpark()) Thread.sleep(GraceMs)
        while (interrupt()) {
          Thread.sleep(GraceMs)
          cancelInSpark()
        }
      }
    }

    private def cancelInSpark() = synchronized(!hasReturned && Jobs.cancel(shared.context, job.id))

    /** False once the code has returned. An interrupt would close the files of the compiler. */
    private def interrupt(): Boolean = synchronized {
      for (own <- thread if !hasReturned) {
        val frames = own.getStackTrace.map(_.getClassName)
        if (isSql || frames.exists(CellClasses.isCell)) {
          CellGuard.cancel(own)
          own.interrupt()
        }
      }
      !hasReturned
    }

    def run(): Unit = {
      synchronized { thread = Some(Thread.currentThread) }
      val result = output.capture(job) {
        try outcome()
        catch { case error: Throwable => CellValues.thrown(error) }
        finally job.reportLeftFiles()
      }
      synchronized { hasReturned = true }
      CellGuard.reset()
      running.remove(job.id)
      // If Spark has stopped, the end of the context tells the statement why.
      if (!shared.context.isStopped) {
        val wasCancelled = isKilled && result.has("ename")
        if (wasCancelled) Jobs.cancel(shared.context, job.id)
        Session.end(job.id)
        if (wasCancelled) shared.channel.send("killed", "job" -> job.id, "interrupted" -> true)
        else keep(result)
      }
    }

    private def outcome(): ObjectNode = {
      worker.session.begin(job.id)
      job.report = output.note(job.id, _)
      shared.jobJars.enter(job)
      worker.session.showAddedJars()
      val code = request.text("code")
      if (isKilled) throw new InterruptedException
      else if (request.text("action") == "complete") {
        CellValues.fields("candidates" -> (if (isSql) Nil else worker.interpreter.complete(code)))
      } else if (isSql) query(code)
      else {
        val printed = new CellOutput(job.id, request.number("printed_max").toInt)
        val result = Console.withIn(new StringReader("")) {
          CellOutput.collect(worker.number, printed) {
            worker.interpreter.run(code, new CellJson(isExact), () => isKilled)
          }
        }
        result.getOrElse(printed.result)
      }
    }

    private def query(code: String): ObjectNode = {
      val rowsMax = request.number("rows_max").toInt
      val frame = worker.session.spark.sql(code)
      val rows = SessionInternals.take(frame, rowsMax + 1)
      if (rows.length > rowsMax) {
        val note = s"the result of job ${job.id} has more than $rowsMax rows; the rest is not shown"
        output.note(job.id, note)
        output.noteInContext(note)
      }
      val schema = CellValues.mapper.readTree(frame.schema.json)
      val data = Map("schema" -> schema, "data" -> rows.take(rowsMax).map(_.toSeq))
      CellValues.ok(CellValues.Json, new SqlCellJson(isExact)(data), rows.length > rowsMax)
    }

    private def keep(result: ObjectNode): Unit =
      try {
        val bytes = CellValues.mapper.writeValueAsBytes(result)
        val bytesMax = request.number("result_bytes_max")
        if (bytes.length > bytesMax) {
          keep(CellValues.error("Error", s"the output has more than $bytesMax bytes"))
        } else {
          val file = new FileOutputStream(request.text("result"))
          try file.write(bytes)
          finally file.close()
          shared.channel.send("finished", "job" -> job.id)
        }
      } catch {
        case error: java.io.IOException =>
          val why = Errors.plain("doyen.ResultRefused", s"the output cannot be written: $error")
          shared.channel.send("failed", "job" -> job.id, "error" -> why)
      }
  }
}
