// Reports what a job sees of its context.
package spares

import com.typesafe.config.Config
import org.apache.spark.SparkContext
import org.scalactic.{Every, Good, Or}
import spark.jobserver.api.{JobEnvironment, SparkJob, ValidationProblem}

object Report extends SparkJob {
  type JobData = Config
  type JobOutput = Seq[String]

  def validate(
      sc: SparkContext,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] =
    Good(config)

  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Seq[String] =
    Seq(runtime.contextConfig.getString("context.name"), sc.appName)
}
