package doyen.jobs

import scala.util.Try

import com.typesafe.config.Config
import doyen.api.LaunchSettings
import org.apache.spark.sql.SparkSession
import spark.jobserver.ContextLike
import spark.jobserver.context.SparkContextFactory
import spark.jobserver.python._

/** Reports what a factory asks for that is decided outside the JVM, before the factory runs. */
private object FactoryCheck {
  private val DriverSettings =
    "stop-context-on-job-error|cp|dependent-jar-uris|" +
      "python[.](executable|paths)|(launcher|doyen)[.].*"

  /** Returns the warnings. Throws if the context cannot serve its jobs. */
  def apply(factory: SparkContextFactory, settings: Config, context: ContextLike): Seq[String] = {
    val name = s"context-factory ${factory.getClass.getName}"
    val changed = LaunchSettings.changed(settings).keys.filter(_.matches(DriverSettings)).toList
    val ofPython = context match {
      case python: PythonContextLike => pythonSettings(name, python, settings)
      case _ => Nil
    }
    val warnings = (changed ++ ofPython).distinct.sorted.map { key =>
      s"$name sets $key, which has no effect there: make it a setting of the context"
    }
    factory match {
      case python: PythonContextFactory if hasOwnJobs(python) =>
        warnings :+ s"$name overrides buildJob, which has no effect: the driver starts Python jobs"
      case _ => warnings
    }
  }

  /** PySpark makes the usual imports itself, in the form that its version needs. */
  def pythonImports(factory: SparkContextFactory): Seq[String] = factory match {
    case python: PythonContextFactory =>
      python.py4JImports.filterNot(PythonContextFactory.hiveContextImports.contains)
    case _ => Nil
  }

  /** The settings for which the context has other values than its jobs will get. */
  private def pythonSettings(name: String, context: PythonContextLike, settings: Config) = {
    if (context.contextType != classOf[SparkSession].getName) {
      throw new UnsupportedOperationException(
        s"$name has the contextType ${context.contextType}, which is not supported: Python jobs " +
          s"get a SparkSession, so return ${classOf[SparkSession].getName}")
    }
    val usual = PythonSessionContextLikeWrapper(null, settings)
    val differs = Seq(
      "python.executable" -> Try(context.pythonExecutable != usual.pythonExecutable),
      "python.paths" -> Try(context.pythonPath.exists(!usual.pythonPath.contains(_))))
    differs.collect { case (key, outcome) if outcome.getOrElse(false) => key }
  }

  /** Every compiled factory declares `buildJob`, so only its answer shows an override. */
  private def hasOwnJobs(factory: PythonContextFactory): Boolean =
    Try(factory.buildJob("", "")).toOption.forall { job =>
      job.getClass != classOf[PythonJob[_]] || job != PythonJob("", "", factory.py4JImports)
    }
}
