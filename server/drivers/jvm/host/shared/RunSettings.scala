package doyen.host

import java.util.Locale

import org.apache.spark.sql.doyen.{RunScope, SubmitInternals}

/** Which settings and environment variables an application in a shared context can have for itself. */
private[doyen] object RunSettings {
  val Exact = "doyen.application.exact"
  val HadoopPrefix = "spark.hadoop."
  private val WorkerVariablePrefix = "spark.executorEnv."

  val TooLate = "has no effect: the shared context is running already. Create the context with " +
    s"it, or ${RunScope.Remedy}"

  /** Families of settings that are read once for a context, and not declared one by one. */
  private val OfContext = ("spark\\.(master|remote|jars|files|hive|driver|executor|executorEnv|" +
    "hadoop|task|yarn|kubernetes|submit|ui|local|metrics|ssl|connect|" +
    "default\\.parallelism|logConf|logging\\.exceptionPrintInterval|port\\.maxRetries|repl|" +
    "resultGetter|shuffle|stage\\.maxConsecutiveAttempts|starvation|streaming\\.blockQueueSize|" +
    "streaming\\.receiver(RestartDelay)?|delta\\.logStore|kafka\\.clusters)(\\..*)?|" +
    "(doyen|python|hadoop|launcher|passthrough|avro\\.schema)\\..*|" +
    "num-cpu-cores|mem(ory)?-per-node|cp|dependent-jar-uris|context-factory").r.pattern

  /** The variables that a JVM, its libraries or an interpreter read when they start. */
  private val OfProcess = ("(SPARK|PYSPARK|HADOOP|HIVE|YARN|_?JAVA|JDK|AWS|AZURE|GOOGLE|LD|LC)_.*|" +
    "PYTHON(?!UNBUFFERED).*|KRB5.*|.*_NUM_THREADS|TZ|LANG|CLASSPATH").r.pattern

  def isOfRun(key: String, isPython: Boolean): Boolean =
    if (key.startsWith(HadoopPrefix)) !RunScope.isSharedHadoopKey(key.stripPrefix(HadoopPrefix))
    else if (key.startsWith(WorkerVariablePrefix)) {
      val name = key.stripPrefix(WorkerVariablePrefix)
      isPython && (name.startsWith("PYTHON") || !isOfProcess(name))
    } else isOfSession(key)

  /** Whether it takes effect when it is set in a session alone. */
  def isOfSession(key: String): Boolean =
    !OfContext.matcher(key).matches && SubmitInternals.isOfSession(key)

  def isOfProcess(variable: String): Boolean = OfProcess.matcher(variable).matches

  /** The value of `Exact`. Throws `Refusal`. */
  def isExact(value: String): Boolean = value.trim.toLowerCase(Locale.ROOT) match {
    case "true" | "yes" | "on" => true
    case "false" | "no" | "off" => false
    case _ => throw Refusal.loading(s"$Exact must be true or false, not '$value'")
  }
}
