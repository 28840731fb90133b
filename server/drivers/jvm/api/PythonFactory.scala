// Python jobs run in processes that the driver starts, so a factory makes their context but does
// not load them. The signatures are spark-jobserver's: compiled factories link against them.
package spark.jobserver.python

import java.io.File

import scala.collection.JavaConverters._

import com.typesafe.config.Config
import doyen.api.Contexts
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.SharedSparkContext
import org.scalactic.{Bad, Every, Good, Or}
import org.slf4j.{Logger, LoggerFactory}
import _root_.spark.jobserver.{ContextLike, JobCache}
import _root_.spark.jobserver.api.{JobEnvironment, SparkJobBase, ValidationProblem}
import _root_.spark.jobserver.context._
import _root_.spark.jobserver.util.SparkJobUtils

/** The context of Python jobs. */
trait PythonContextLike extends ContextLike {

  /** The class that jobs get. Only `SparkSession` is supported. */
  def contextType: String

  def pythonPath: Seq[String]

  def pythonExecutable: String

  /** Called once, before the first job. */
  def setupTasks(): Unit
}

/** Takes the members of `PythonContextLike` from the context's settings. */
trait DefaultContextLikeImplementations { self: PythonContextLike =>
  def config: Config

  lazy val logger: Logger = LoggerFactory.getLogger(getClass)

  override lazy val pythonPath: Seq[String] = pythonPaths(config)

  override lazy val pythonExecutable: String = config.getString("python.executable")

  override def setupTasks(): Unit = SparkJobUtils.getHadoopConfig(config).foreach {
    case (key, value) => sparkContext.hadoopConfiguration.set(key, value)
  }

  protected def pythonPaths(config: Config): Seq[String] = {
    val key = "python.paths"
    val configured = config.getAnyRef(key) match {
      case one: String => List(one)
      case _ => config.getStringList(key).asScala.toList
    }
    val inherited = sys.env.get("PYTHONPATH").toList.flatMap(_.split(':'))
    (inherited ++ configured).map(new File(_).getAbsolutePath)
  }
}

case class PythonSessionContextLikeWrapper(spark: SparkSession, contextConfig: Config)
    extends PythonContextLike
    with DefaultContextLikeImplementations {
  def config: Config = contextConfig

  def sparkContext: SparkContext = spark.sparkContext

  def contextType: String = classOf[SparkSession].getName

  def stop(): Unit = spark.stop()
}

/** Describes a Python job. It cannot be run from the JVM. */
case class PythonJob[X <: PythonContextLike](
    packagePath: String,
    modulePath: String,
    py4JImports: Seq[String])
    extends SparkJobBase {
  type C = X
  type JobData = Config
  type JobOutput = Any

  def logger: Logger = LoggerFactory.getLogger(getClass)

  def validate(
      sc: X,
      runtime: JobEnvironment,
      config: Config): Config Or Every[ValidationProblem] = Good(config)

  def runJob(sc: X, runtime: JobEnvironment, data: Config): Any =
    throw new UnsupportedOperationException(
      s"PythonJob.runJob is not supported: submit $modulePath as a job of its own")
}

case class PythonJobContainer[C <: PythonContextLike](job: PythonJob[C]) extends JobContainer {
  def getSparkJob: PythonJob[C] = job
}

/** Admits Python jobs only. */
trait PythonContextFactory extends SparkContextFactory {
  override type C <: PythonContextLike
  type J = PythonJobContainer[C]

  /** Classes, and packages with `.*`, that jobs can name without their package through Py4J. */
  def py4JImports: Seq[String]

  override def runsPython: Boolean = true

  /** Only Scala and Java jobs come here. */
  override def loadAndValidateJob(
      classPath: Seq[String],
      mainClass: String,
      jobCache: JobCache): J Or LoadingError = Bad(JobWrongType)

  def buildJob(packagePath: String, modulePath: String): PythonJob[C] =
    PythonJob(packagePath, modulePath, py4JImports)

  override def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C = {
    val shared = new SharedSparkContext(sparkConf.setIfMissing("spark.yarn.isPython", "true"))
    val made = doMakeContext(shared, config, contextName)
    made.setupTasks()
    made
  }

  protected def doMakeContext(sc: SparkContext, contextConfig: Config, contextName: String): C
}

object PythonContextFactory {
  private def inSpark(names: String*) = names.map("org.apache.spark." + _).toList

  val sparkContextImports: Seq[String] =
    inSpark("SparkConf", "api.java.*", "api.python.*", "mllib.api.python.*") ++
      inSpark("sql.SQLContext", "sql.UDFRegistration", "sql.hive.HiveContext") :+ "scala.Tuple2"

  val sqlContextImports: Seq[String] = sparkContextImports ++ inSpark("sql.*", "sql.api.python.*")

  val hiveContextImports: Seq[String] = sqlContextImports ++ inSpark("sql.hive.*")
}

class PythonSessionContextFactory extends PythonContextFactory {
  type C = PythonSessionContextLikeWrapper

  var context: PythonSessionContextLikeWrapper = _

  def py4JImports: Seq[String] = PythonContextFactory.hiveContextImports

  override def makeContext(sparkConf: SparkConf, config: Config, contextName: String): C = {
    val conf = sparkConf.setIfMissing("spark.yarn.isPython", "true")
    val session = Contexts.session(conf, config)(setupHiveSupport(config, _))
    context = PythonSessionContextLikeWrapper(session, config)
    context
  }

  override def doMakeContext(sc: SparkContext, contextConfig: Config, contextName: String): C =
    context

  protected def setupHiveSupport(config: Config, builder: SparkSession.Builder): Any =
    Contexts.setupHive(config, builder)
}
