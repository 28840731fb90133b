package doyen.host

import java.io.File
import java.util.concurrent.ConcurrentHashMap
import java.util.concurrent.atomic.{AtomicBoolean, AtomicReference}

import org.apache.spark.sql.doyen.ThreadInternals

import doyen.host.Jobs.StreamsStopMs

/** Runs Scala and Java jobs, each on a thread of its own. */
private[doyen] final class JvmJobs(shared: Shared, output: JobOutput, results: Results) {

  /** How long a job may take to notice that its Spark jobs were cancelled, or an interrupt. */
  private val GraceMs = 500L

  private val running = new ConcurrentHashMap[String, Run]

  def start(request: Message): Unit = {
    val job = Jobs.begin(request.text("job"), Some(request.text("main_class")), shared.jars)
    val run = new Run(job, request)
    running.put(run.job.id, run)
    run.thread.start()
  }

  def kill(id: String): Unit = Option(running.get(id)).foreach(_.kill())

  private final class Run(val job: Job, request: Message) {
    private val isApplication = request.flag("application")

    // The threads of an application inherit both, and its end waits for those that are no daemons.
    private val group = if (isApplication) new ThreadGroup(job.id) else null
    val thread = new Thread(group, () => run(), s"job-${job.id}")
    thread.setDaemon(!isApplication)

    @volatile private var application = Option.empty[SharedMain]
    private val mainClass = request.text("main_class")
    private val isKilled = new AtomicBoolean
    private var isInterrupted = false
    private var hasReturned = false

    job.interrupt = () => interrupt()

    /** Goes on for as long as the thread does: it cannot be forced, and it keeps its slot. */
    def kill(): Unit = if (!isKilled.getAndSet(true)) {
      Jobs.background(s"kill-${job.id}") {
        application.foreach(_.terminate())
        // Code that polls its stream would take a cancelled one for complete.
        if (!Jobs.hasStreams(job) && Jobs.cancel(shared.context, job.id)) thread.join(GraceMs)
        while (interrupt()) {
          thread.join(GraceMs)
          Jobs.cancel(shared.context, job.id)
        }
      }
    }

    /** False once the job's code has returned: the thread must then clean up undisturbed. */
    private def interrupt(): Boolean = synchronized {
      if (!hasReturned) {
        isInterrupted = true
        thread.interrupt()
      }
      !hasReturned
    }

    private def run(): Unit = {
      val (event, fields) = output.capture(job)(outcome())
      synchronized { hasReturned = true }
      Thread.interrupted()
      // If Spark has stopped, the end of the context tells the job why.
      if (!shared.context.isStopped) {
        if (event != "finished" || isKilled.get) Jobs.cancel(shared.context, job.id, StreamsStopMs)
        if (isKilled.get) awaitSharedWork()
        job.reportLeftFiles()
        application.foreach(_.end())
        Jobs.end(job)
        shared.caches.release()
        output.restore(job)
        running.remove(job.id)
        val id = "job" -> job.id
        if (isKilled.get) shared.channel.send("killed", id, "interrupted" -> isInterrupted)
        else shared.channel.send(event, id +: fields: _*)
        if (isApplication) ThreadInternals.release(group)
      }
    }

    /** A job is not reported as killed while work goes on that may be its own. */
    private def awaitSharedWork(): Unit = {
      def others = if (shared.context.isStopped) Nil else Jobs.sharingWork(shared.context, job)
      val first = others
      if (first.nonEmpty) {
        output.note(
          job.id,
          "the kill waits for Spark work on a thread pool. It is not cancelled, since it may " +
            s"belong to this job or to ${first.mkString(", ")}")
        while (others.nonEmpty) Thread.sleep(GraceMs)
      }
      if (!shared.context.isStopped) Jobs.cancel(shared.context, job.id, StreamsStopMs)
    }

    private def outcome(): (String, Seq[(String, Any)]) =
      try {
        results.write(new AtomicReference[Any](prepare()()), request.text("result"))
        "finished" -> Nil
      } catch {
        case refusal: Refusal =>
          "refused" -> Seq("refusal" -> Map("reason" -> refusal.reason, "error" -> refusal.error))
        case refused: ResultRefused =>
          "failed" -> Seq("error" -> Errors.plain("doyen.ResultRefused", refused.getMessage))
        case error: Throwable =>
          val described = Errors.ofJob(error, shared.jars)
          System.err.println(described("stack"))
          "failed" -> Seq("error" -> described)
      }

    private def prepare(): () => Any = {
      Guests.awaitEnding()
      shared.join(job.id)
      job.report = output.note(job.id, _)
      shared.context.setLocalProperty("doyen.job.attempt", request.text("attempt"))
      val work =
        if (isApplication) prepareApplication()
        else if (mainClass == SqlQuery.MainClass) SqlQuery.prepare(shared, job, request)
        else prepareJob()
      if (isKilled.get) throw new InterruptedException
      shared.channel.send("running", "job" -> job.id)
      work
    }

    private def prepareApplication(): () => Any = {
      output.separate(job, request.text("result"))
      val main = new SharedMain(shared, job, request)
      application = Some(main)
      main.start()
      () => main.run()
    }

    private def prepareJob(): () => Any = {
      val uploads = request.messages("jars").map(jar => Upload(jar.text("name"), jar.text("path")))
      ClassCheck.check(uploads.map(upload => new File(upload.path)), mainClass)
      shared.jobJars.use(job, uploads, Some(mainClass), line => System.err.println(s"doyen: $line"))
      shared.jobJars.enter(job)
      shared.caches.beforeJob()
      shared.watchWorkingFolders(job)
      shared.application.prepare(job, uploads.map(_.path), mainClass, request.text("config"))
    }
  }
}
