package doyen.host

import scala.concurrent.{ExecutionContext, ExecutionContextExecutor}
import scala.util.Try

import org.apache.logging.log4j.ThreadContext
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.ThreadInternals

/**
 * Takes the place of Scala's global pool, which all jobs share. A task runs with what a new thread
 * would inherit from its submitter, and leaves nothing on the pool's thread.
 *
 * That is the submitter's local properties, active session, context class loader, `Console` and
 * MDC. A thread that serves other jobs from a hand-written queue counts as its creator's.
 */
private[doyen] final class GlobalPool private (pool: ExecutionContext)
    extends ExecutionContextExecutor {

  override def execute(task: Runnable): Unit = new Submitter().execute(task)

  /** A `Future` calls it when a callback is added: another job may be the one to complete it. */
  override def prepare(): ExecutionContext = new Submitter

  override def reportFailure(cause: Throwable): Unit = pool.reportFailure(cause)

  private final class Submitter extends ExecutionContext {
    private val properties = Ownership.capture()
    private val locals = new ThreadLocals
    private val (out, err) = (Console.out, Console.err)

    override def execute(task: Runnable): Unit = pool.execute { () =>
      val before = new ThreadLocals
      locals.set()
      try Ownership.using(properties)(Console.withOut(out)(Console.withErr(err)(task.run())))
      finally before.set()
    }

    override def reportFailure(cause: Throwable): Unit = pool.reportFailure(cause)
  }

  private final class ThreadLocals {
    private val loader = Thread.currentThread.getContextClassLoader
    private val session = SparkSession.getActiveSession
    private val mdc = ThreadContext.getContext

    def set(): Unit = {
      Thread.currentThread.setContextClassLoader(loader)
      session.fold(SparkSession.clearActiveSession())(SparkSession.setActiveSession)
      ThreadContext.clearMap()
      ThreadContext.putAll(mdc)
    }
  }
}

private[doyen] object GlobalPool {
  def install(): Unit = {
    // Parallel collections must bind to the real pool. On any other they use Futures, which never
    // complete after a fatal error such as `NoSuchMethodError`.
    Try(Class.forName("scala.collection.parallel.package$"))
    ThreadInternals.replaceGlobalPool(new GlobalPool(ExecutionContext.global))
  }
}
