package doyen.jobs

import java.io.{File, IOException}
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.{Files, Paths}

import scala.concurrent.duration._
import scala.io.{Codec, Source}

import com.typesafe.config.{Config, ConfigFactory, ConfigParseOptions, ConfigSyntax}
import com.typesafe.config.ConfigValueFactory
import doyen.api.{Contexts, LaunchSettings}
import doyen.host.{Application, Job, Refusal, Setup, Streams}
import org.apache.spark.SparkContext
import org.apache.spark.streaming.{StreamingContext, StreamingContextState}
import org.scalactic.{Bad, Good}
import spark.jobserver.{ContextLike, NamedObjects}
import spark.jobserver.api.{DataFileCache, JobEnvironment, SparkJobBase}
import spark.jobserver.context._

/** A context that a factory of the job API has made. The host finds this class by its name. */
final class JobApplication(setup: Setup) extends Application {
  private val start = setup.start

  /** A factory in the server's own file must not take Python jobs from its contexts. */
  private val isDefault = start.flag("factory_is_default")

  private val factory: SparkContextFactory = start.optional("factory") match {
    case None => new UniversalFactory
    case Some(name) if isDefault && name == classOf[DefaultSparkContextFactory].getName =>
      new UniversalFactory
    case Some(name) => load(name)
  }

  @volatile private var settings = {
    val withDefaults = parse(start.text("context_config"))
    LaunchSettings.remember(parse(start.text("settings")), withDefaults)
    factory.updateConfig(withDefaults)
  }

  private var context: ContextLike = {
    val master = ConfigValueFactory.fromAnyRef(setup.conf.get("spark.master"))
    factory.makeContext(settings.withValue("spark.master", master), settings, start.text("name"))
  }

  FactoryCheck(factory, settings, context).foreach(setup.warn)

  val sparkContext: SparkContext = context.sparkContext

  private val named = new SharedObjects(setup.named, start.number("named_timeout_ms").millis)

  private val dataFiles = start.optional("program").zip(start.optional("data_files")).headOption

  def admitsPython: Boolean = factory.runsPython || isDefault

  override val pythonImports: Seq[String] = FactoryCheck.pythonImports(factory)

  def prepare(
      job: Job,
      classPath: List[String],
      mainClass: String,
      configFile: String): () => Any = {
    val loaded = factory.loadAndValidateJob(classPath, mainClass, JobClasses) match {
      case Good(container) => container.getSparkJob
      case Bad(JobClassNotFound) => throw Refusal.classNotFound
      case Bad(JobWrongType | JobLoadError(_: JobClasses.NoJob)) => throw Refusal.wrongType
      case Bad(JobLoadError(error)) => throw Refusal.loading(error, setup.jars)
    }
    val target = contextFor(loaded)
    target match {
      case streaming: StreamingContext
          if streaming.getState() == StreamingContextState.INITIALIZED =>
        job.addStream(streaming, () => stopper(job, streaming))
      case _ =>
    }
    val config = parse(new String(Files.readAllBytes(Paths.get(configFile)), UTF_8))
    val environment = new Environment(job.id, named, settings, dataFiles)
    loaded.validate(target.asInstanceOf[loaded.C], environment, config) match {
      case Good(data) => () => loaded.runJob(target.asInstanceOf[loaded.C], environment, data)
      case Bad(problems) => throw Refusal.invalid(problems.toString)
    }
  }

  override def adopt(contextConfig: String): Unit =
    settings = factory.updateConfig(parse(contextConfig))

  def stop(): Unit = synchronized(context).stop()

  private def contextFor(job: SparkJobBase): AnyRef = synchronized {
    context match {
      case universal: UniversalContext => universal.forJob(job).getOrElse(throw Refusal.wrongType)
      case streaming: StreamingContext
          if streaming.getState() == StreamingContextState.STOPPED && isBuiltIn =>
        context = Contexts.streaming(sparkContext, settings)
        context
      case other => other
    }
  }

  private def isBuiltIn = factory.getClass.getPackage == classOf[StreamingContextFactory].getPackage

  /**
   * A job that fails before it starts its streams leaves them in the graph, so its
   * `StreamingContext` is stopped too. Only the built-in factories can make another one.
   */
  private def stopper(job: Job, streaming: StreamingContext): Option[() => Unit] = {
    val isInUse = streaming.getState() match {
      case StreamingContextState.ACTIVE => true
      case StreamingContextState.INITIALIZED =>
        job.isRunning && (isBuiltIn || factory.isInstanceOf[UniversalFactory])
      case _ => false
    }
    if (isInUse) Some(() => Streams.abort(streaming)) else None
  }

  private def load(name: String): SparkContextFactory =
    try {
      val found = Class.forName(name, true, setup.jars.view)
      if (!classOf[SparkContextFactory].isAssignableFrom(found)) {
        throw new IllegalArgumentException(s"context-factory $name is not a SparkContextFactory")
      }
      found.getConstructor().newInstance().asInstanceOf[SparkContextFactory]
    } catch {
      case _: ClassNotFoundException if name.startsWith(Application.PythonFactories) =>
        new spark.jobserver.python.PythonSessionContextFactory
      case _: ClassNotFoundException =>
        val message =
          s"context-factory $name is not on the context's class path: check the name, " +
            "or add its jar with the setting cp"
        if (!isDefault) throw new ClassNotFoundException(message)
        setup.warn(message)
        new UniversalFactory
      case error: NoClassDefFoundError =>
        val missing = String.valueOf(error.getMessage).replace('/', '.')
        val remedy =
          if (missing.startsWith("spark.jobserver.")) "which Doyen's job API does not have"
          else "which is not on the context's class path: add its jar with the setting cp"
        throw new ClassNotFoundException(s"context-factory $name needs $missing, $remedy", error)
    }

  private def parse(json: String): Config =
    if (json.trim.isEmpty) ConfigFactory.empty
    else ConfigFactory.parseString(json, ConfigParseOptions.defaults.setSyntax(ConfigSyntax.JSON))
}

/**
 * Closures of jobs may capture it, so it can be serialised; executors have neither named objects
 * nor data files.
 *
 * @param dataFiles
 *   the path of the `doyen` program, and where that finds the driver
 */
private final class Environment(
    val jobId: String,
    @transient val namedObjects: NamedObjects,
    val contextConfig: Config,
    @transient private val dataFiles: Option[(String, String)])
    extends JobEnvironment
    with DataFileCache
    with Serializable {

  def getDataFile(dataFile: String): File = {
    val (program, address) = Option(dataFiles).flatten.getOrElse {
      throw new IOException("data files can be read only on the driver, not in a task")
    }
    // The name goes by standard input: the JVM encodes arguments in the charset of its locale.
    val command = new ProcessBuilder(program, "data-file", "-").redirectErrorStream(true)
    command.environment.put("DOYEN_DATA_FILES", address)
    val process = command.start()
    try {
      process.getOutputStream.write(dataFile.getBytes(UTF_8))
      process.getOutputStream.close()
      // Its one line fits into the pipe, and this wait can be interrupted.
      val code = process.waitFor()
      val line = Source.fromInputStream(process.getInputStream)(Codec.UTF8).mkString.stripLineEnd
      if (code == 0) new File(line) else throw new IOException(line)
    } finally process.destroy()
  }
}
