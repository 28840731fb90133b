package doyen.host

import java.io.File
import java.lang.management.ManagementFactory
import java.util.Locale
import java.util.zip.ZipFile

import scala.annotation.tailrec
import scala.collection.JavaConverters._

import org.apache.spark.SPARK_VERSION
import org.apache.spark.sql.doyen.{SessionInternals, WarmReset}

/**
 * Decides whether a run in this JVM would equal a cold one. The constructor and `check` throw
 * `Unfit`.
 *
 * A setting or a variable fits if it is on a list of examined ones, or if `WarmNames` shows that
 * nothing which has run knows it.
 *
 * @param template
 *   the arguments that `spark-submit` was started with
 */
private[doyen] final class WarmFit(template: List[String]) {
  import WarmFit._

  private val classPath = sys.props("java.class.path").split(":", -1).toList
  private val confFolder = sys.env.getOrElse("SPARK_CONF_DIR", sys.env("SPARK_HOME") + "/conf")
  private val filesOfProperties = for {
    (key, value) <- sys.props.toList if !ReadByRun.contains(key)
    name <- value.split(",")
  } yield new File(name.replaceFirst("^=?(file:(//)?)?", ""))
  private val filesAtStart = siteFiles
  private val script = new File(confFolder, "spark-env.sh")

  val settings: Map[String, String] = parse(template, Map.empty).settings

  checkVersions()
  checkOptions()
  checkScript(WarmNames.textOfScript(script))

  /**
   * `readOnce` are the system properties that classes have read for good. Returns the variables
   * that the run adds, except for the examined ones.
   */
  def check(
      arguments: List[String],
      task: Message,
      readOnce: Set[String],
      names: WarmNames): Set[String] = {
    val run = parse(arguments, task.map("settings"))
    checkSettings(run.settings, names)
    for (key <- LaunchKeys if run.settings.get(key) != settings.get(key)) {
      throw Unfit(s"$key differs from the pool's, and is fixed when a JVM starts")
    }
    for (key <- readOnce if run.settings.contains(key)) throw Unfit(s"the warm-up has read $key")
    val variables = task.map("env").filter { case (name, value) => System.getenv(name) != value }
    variables.keys.foreach(checkVariable(_, names))
    if (!task.flag("is_python")) checkJar(run.file)
    val text = (arguments ++ variables.values).mkString
    if (text.exists(_ > 127) && Encodings.exists(sys.props(_) != "UTF-8")) {
      throw Unfit("an argument or a variable is not ASCII, and the JVM's locale is not UTF-8")
    }
    // Spark's scripts would drop it.
    if (arguments.exists(_.contains('\r'))) throw Unfit("an argument has a carriage return")
    val files = siteFiles
    for (file <- files.keySet ++ filesAtStart.keySet if files.get(file) != filesAtStart.get(file)) {
      if (!file.isAbsolute) throw Unfit(s"a Java option names $file, which comes with the run")
      throw Unfit(s"$file has changed since the JVM started")
    }
    // A cold JVM unpacks them before it reads such a file.
    val unpacked = task.texts("archives").flatMap(it => Option(SessionInternals.uriOf(it).getFragment))
    for (name <- unpacked.map(new File(_).getName); file <- filesOfProperties) {
      if (file.getPath.stripPrefix("./").startsWith(s"$name/")) {
        throw Unfit(s"a Java option names a file in the archive $name")
      }
    }
    variables.keySet.filterNot(matches(SafeVariables, _))
  }

  def checkSettings(settings: Map[String, String], names: WarmNames): Unit =
    for (key <- inDoubt(settings, names)) throw Unfit(s"the setting $key is not known to be safe")

  /** `spark-submit` ignores a key without its prefix. */
  def inDoubt(settings: Map[String, String], names: WarmNames): List[String] =
    settings.keys.toList.sorted.filter(_.startsWith("spark.")).filterNot { key =>
      val name = key.stripPrefix("spark.")
      val value = settings(key).trim
      SafeValues.get(key) match {
        case Some(safe) => value.isEmpty || value.equalsIgnoreCase(safe)
        case None =>
          LaunchKeys.contains(key) || SafeKeys.exists(it => s"$name.".startsWith(s"$it.")) ||
            !names.hasFamilyOf(key)
      }
    }

  private def checkOptions(): Unit = {
    val options = ManagementFactory.getRuntimeMXBean.getInputArguments.asScala
    val (agents, others) = options.partition(_.startsWith("-javaagent:"))
    // One agent is Doyen's.
    for (option <- agents.drop(1) ++ others if !matches(SafeOptions, option) ||
      matches(UnsafeOptions, option)) {
      throw Unfit(s"the Java option ${option.takeWhile(_ != '=')} is not known to be safe")
    }
    // Spark 4 always has this entry.
    for (entry <- classPath if !entry.startsWith("/") && entry != "hive-jackson/*") {
      throw Unfit(s"the class path has the relative entry `$entry`")
    }
    for (name <- ConnectVariables if sys.env.contains(name)) throw Unfit(s"$name is set")
  }

  private def checkVariable(name: String, names: WarmNames): Unit = {
    // Hadoop expands `${env.NAME}`, and a few of its classes read their settings once.
    val ofHadoop = filesAtStart.keys.filter(_.getName == "core-site.xml")
    for (file <- script +: ofHadoop.toSeq if WarmNames.wordsOfScript(file).contains(name)) {
      throw Unfit(s"${file.getName} uses the variable $name")
    }
    if (matches(PlatformVariables, name.toUpperCase(Locale.ROOT))) {
      throw Unfit(s"the variable $name must be set before a JVM starts")
    }
    for (reader <- names.readerOfVariable(name) if !matches(SafeVariables, name)) {
      throw Unfit(s"the variable $name is not known to be safe: $reader may have read it")
    }
  }

  /**
   * Target, time and size of the jars, of those that a wildcard would add, of configuration files,
   * of Java itself, and of the files that system properties name, which a run may upload.
   */
  private def siteFiles: Map[File, (String, Long, Long)] = {
    // The entry for class data sharing leads through a folder that does not exist.
    val entries = (confFolder :: classPath).map(new File(_).toPath.normalize.toFile)
    val beside = entries.filterNot(_.isDirectory).map(_.getParentFile).distinct.flatMap(list)
    val files = entries ++ entries.flatMap(list) ++ beside.filter(_.getName.endsWith(".jar"))
    // The driver reads Spark's defaults for each run.
    val fixed = (files ++ javaFiles ++ filesOfProperties)
      .filter(file => file.isFile && file.getName != "spark-defaults.conf")
    fixed.map(file => file -> ((file.getCanonicalPath, file.lastModified, file.length))).toMap
  }
}

private object WarmFit {

  /**
   * The lines of Spark whose static state was examined, with the line of Hadoop that each ships.
   * `WarmLeftovers` checks the patch at hand.
   */
  private val Examined = Seq("3.5" -> "3.3", "4.1" -> "3.4", "4.3" -> "3.5")

  /** All that Spark's launcher turns into the JVM's command line. */
  private val LaunchKeys = words(
    """spark.driver.memory spark.driver.extraClassPath spark.driver.defaultExtraClassPath
      spark.driver.extraJavaOptions spark.driver.defaultJavaOptions spark.driver.extraLibraryPath""")

  /**
   * Below `spark.`, with all that is below them. Spark reads them for each submission, context or
   * session, or `WarmReset` has it read them again, or the warm-up does not reach their reader.
   */
  private val SafeKeys = words(
    """acls admin app appStateStore archives authenticate barrier blacklist blockManager broadcast
      buffer checkpoint cleaner cores databricks decommission default deploy diskStore
      dynamicAllocation eventLog excludeOnFailure executor executorEnv extraListeners files
      hadoopRDD history hive home io
      jars job kafka kryo kryoserializer kubernetes local locality log.level logConf master memory
      metrics modify network plugins port pyspark python rdd redaction reducer repl resources rpc
      scheduler security.credentials serializer shuffle speculation sql stage standalone storage
      streaming submit task ui unsafe.sorter user worker yarn
      driver.appUIAddress driver.bindAddress driver.blockManager driver.cores driver.host
      driver.maxResultSize driver.memoryOverhead driver.memoryOverheadFactor driver.port
      driver.resource driver.supervise
      hadoop.avro hadoop.datanucleus hadoop.dfs hadoop.fs hadoop.google hadoop.hive hadoop.javax.jdo
      hadoop.mapred hadoop.mapreduce hadoop.orc hadoop.parquet hadoop.spark.sql hadoop.yarn
      hadoop.hadoop.security.credential hadoop.hadoop.tmp.dir hadoop.io.compression.codecs""")

  /** These are safe only if they are empty or have this value. */
  private val SafeValues = Map(
    "spark.api.mode" -> "classic",
    "spark.driver.userClassPathFirst" -> "false",
    "spark.kerberos.keytab" -> "",
    "spark.kerberos.principal" -> "",
    "spark.remote" -> "",
    "spark.yarn.keytab" -> "",
    "spark.yarn.principal" -> "")

  private val SafeOptions = words(
    """-D* -XX:* -Xlog* -Xm* -Xshare* -Xss* -da* -ea* -verbose* --add-* --enable-native-access*
      --sun-misc-unsafe-memory-access*""")
  private val UnsafeOptions = words(
    """-Djava.security.manager* -Djava.system.class.loader* -Dspark.* -XX:StartFlightRecording*""")
  private val StableCommands = words(
    """: [ [[ basename cd dirname echo export hostname pwd readlink test ulimit umask unset which""")
  private val ShellKeywords = words("""! elif else fi if then""")
  private val Substitution = """\$\(([^()]*)\)|`([^`]*)`""".r
  private val ConnectVariables = words("""SPARK_API_MODE SPARK_CONNECT_MODE SPARK_REMOTE""")

  /** The files of these system properties are read only after the warm-up. */
  private val ReadByRun = words(
    """java.security.auth.login.config log4j.configuration log4j.configurationFile
      log4j2.configurationFile""")
  private val JavaFolders = words(""". conf conf/security lib lib/security lib/server""")
  private val HostFiles = words("""/etc/krb5.conf /etc/localtime /etc/timezone""")
  private val Encodings = Seq("file.encoding", "sun.jnu.encoding")

  /**
   * Python starts with the run. Only an interactive shell reads `ENV`. The others are words that a
   * program has for another purpose.
   */
  private val SafeVariables = words("""PYTHON* ENV DEBUG NAME URL""")

  /**
   * These count as read even where `WarmNames` lacks them, since their names are computed, or
   * native code that a run loads would miss them. Line by line, those of: the shell; the C library;
   * the JVM; Spark and its libraries; native libraries; clients of clouds.
   */
  private val PlatformVariables = words(
    """BASH* CDPATH GLOBIGNORE HOME IFS LOGNAME PATH POSIXLY_CORRECT PWD SHELL* TMPDIR USER _*
      GCONV_PATH GLIBC_* HOSTALIASES LANG LANGUAGE LC_* LD_* LOCALDOMAIN LOCPATH MALLOC_* RES_OPTIONS
      CLASSPATH IBM_* JAVA* JDK_* OPENJ9_* TZ TZDIR
      CONTAINER_ID DEPLOY_MODE DOYEN_* HADOOP_* JETTY_* KRB5* LOG4J* PYSPARK_* SPARK* YARN_*
      BLIS_* CUDA_* GOMP_* KMP_* MKL_* NCCL_* NVIDIA_* OMP_* OPENBLAS_* OPENSSL_* SSL_* UCX_*
      AWS_* AZURE_* CLOUDSDK_* GOOGLE_* KUBE* ALL_PROXY HTTP_PROXY HTTPS_PROXY NO_PROXY""")

  private final case class Submission(settings: Map[String, String], file: String)

  /** It knows the options that the driver writes. */
  @tailrec
  private def parse(arguments: List[String], settings: Map[String, String]): Submission =
    arguments match {
      case "--properties-file" :: file :: rest => parse(rest, WarmReset.settingsIn(file) ++ settings)
      case "--conf" :: setting :: rest =>
        val (key, value) = setting.span(_ != '=')
        parse(rest, settings + (key -> value.drop(1)))
      case "--class" :: _ :: rest => parse(rest, settings)
      case option :: rest if option.startsWith("--class=") => parse(rest, settings)
      case file :: _ if !file.startsWith("-") => Submission(settings, file)
      case other => throw Unfit(s"${other.take(1).mkString.takeWhile(_ != '=')} needs a new JVM")
    }

  private def list(folder: File): List[File] =
    Option(folder).flatMap(it => Option(it.listFiles)).toList.flatten

  /**
   * The Java that a cold start would choose, this one's files, and those of the host that it reads
   * once. After an update in place, a JVM cannot even start a child process.
   */
  private def javaFiles: List[File] = {
    val path = sys.env.get("JAVA_HOME").map(_ + "/bin") ++ sys.env.getOrElse("PATH", "").split(":")
    val own = JavaFolders.flatMap(name => list(new File(sys.props("java.home"), name)))
    path.toList.map(new File(_, "java")) ++ own ++ HostFiles.map(new File(_))
  }

  private def checkVersions(): Unit = {
    val hadoop = org.apache.hadoop.util.VersionInfo.getVersion
    // A vendor's build or a preview has more after its patch.
    val lineOf = (version: String) => version.replaceFirst("""^(\d+\.\d+)\.\d+$""", "$1")
    if (!Examined.contains(lineOf(SPARK_VERSION) -> lineOf(hadoop))) {
      val lines = Examined.map(pair => s"${pair._1} with Hadoop ${pair._2}").mkString(", ")
      throw Unfit(
        s"Spark $SPARK_VERSION with Hadoop $hadoop was not examined for warm starts: " +
          s"use one of Spark $lines")
    }
  }

  /** `spark-env.sh` has run once, and a cold start would run it again. */
  private def checkScript(text: String): Unit = Substitution.findFirstMatchIn(text) match {
    case Some(inner) =>
      inner.subgroups.filter(_ != null).foreach(checkScript)
      checkScript(s"${inner.before}_${inner.after}")
    case None =>
      if (text.contains("$(")) throw Unfit("spark-env.sh has a substitution with parentheses")
      val bare = """(?s)\\.|'[^']*'|"[^"]*"|\s#[^\n]*|>&""".r
        .replaceAllIn(text, found => if (found.matched.head.isWhitespace) "" else "_")
      for (command <- bare.split("[\n;&|]").map(_.trim) if command.nonEmpty) {
        val call = words(command).dropWhile(it => ShellKeywords.contains(it) || it.matches("\\w+\\+?=.*"))
        for (name <- call.headOption.map(new File(_).getName)) {
          val isClassPath = name == "hadoop" && call.contains("classpath")
          if (!StableCommands.contains(name) && !isClassPath) {
            throw Unfit(s"spark-env.sh runs `$name`, whose effect may change")
          }
        }
      }
  }

  /**
   * A few classes of Hadoop read `core-site.xml` once. To fetch a jar, `spark-submit` loads them
   * before that jar is on the class path.
   */
  private def checkJar(name: String): Unit = {
    val uri = SessionInternals.uriOf(name)
    if (Set("file", "local")(uri.getScheme)) {
      val jar = new ZipFile(uri.getPath)
      val hasSite = try jar.getEntry("core-site.xml") != null finally jar.close()
      if (hasSite) throw Unfit("the application's jar has a core-site.xml")
    }
  }

  private def words(text: String): List[String] = text.split("\\s+").toList

  /** A `*` stands for any ending. */
  private def matches(patterns: List[String], name: String): Boolean =
    patterns.exists(it => if (it.endsWith("*")) name.startsWith(it.init) else name == it)
}
