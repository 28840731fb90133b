// Types as spark-jobserver declares them, with `logger` as a `val`, so that the factories beside
// this file get the binary form of a user's. The test leaves these classes out of the jar.
package spark.jobserver.context

import org.scalactic.Or
import org.slf4j.Logger
import spark.jobserver.JobCache
import spark.jobserver.api.SparkJobBase
import spark.jobserver.japi.BaseJavaJob

trait ScalaContextFactory extends SparkContextFactory {
  type J = ScalaJobContainer

  val logger: Logger = null

  def isValidJob(job: SparkJobBase): Boolean

  def loadAndValidateJob(cp: Seq[String], main: String, cache: JobCache): J Or LoadingError = ???
}

trait JavaContextFactory extends SparkContextFactory {
  type J = ScalaJobContainer

  val logger: Logger = null

  def isValidJob(job: BaseJavaJob[_, _]): Boolean

  def loadAndValidateJob(cp: Seq[String], main: String, cache: JobCache): J Or LoadingError = ???
}

class SQLContextFactory
