// A job that reads a data file.
package datafiles

import com.typesafe.config.Config
import org.apache.spark.SparkContext
import org.scalactic.{Every, Good, Or}
import spark.jobserver.api.{DataFileCache, JobEnvironment, SparkJob, ValidationProblem}

object Lines extends SparkJob {
  type JobData = Config
  type JobOutput = Any

  def validate(
      sc: SparkContext,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] =
    Good(config)

  def runJob(sc: SparkContext, runtime: JobEnvironment, config: Config): Any = {
    val file = runtime.asInstanceOf[DataFileCache].getDataFile(config.getString("file"))
    config.getString("myapp.title") +: sc.textFile(s"file://$file").collect()
  }
}
