package doyen.host

import java.io.File
import java.net.{MalformedURLException, URI}

import scala.util.control.NonFatal

import org.apache.hadoop.fs.UnsupportedFileSystemException
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.sql.doyen.{Internals, SharedSparkContext, Warehouse}
import org.apache.spark.util.MutableURLClassLoader

/**
 * Completes the configuration that `spark-submit` has resolved, without overwriting any of it.
 *
 * For a UI that servers relay, `spark.ui.reverseProxy` and `spark.ui.proxyBase` are ignored, and
 * heap histograms are off by default, since they pause the JVM. Programs that the JVM starts
 * inherit the `SPARK_LOCAL_IP` that keeps the UI on loopback.
 */
private[doyen] object SparkSettings {

  /** Also sets system properties, for factories that make a `SparkConf` of their own. */
  def complete(start: Message, loader: MutableURLClassLoader, warn: String => Unit): SparkConf = {
    // Secrets stay off the command line, and spark-submit drops keys without `spark.`.
    val conf = new SparkConf().setAll(start.map("late_conf"))
    // It has served for this JVM's class data archive. YARN would pass it on to other hosts.
    val driverPath = "spark.driver.extraClassPath"
    if (conf.get(driverPath, "").contains("/doyen-no-such-folder/..:")) {
      conf.remove(driverPath)
      sys.props -= driverPath
    }
    start.optional("temporary").foreach(useTemporaryFolder(conf, _))
    // Without a master spark-submit takes local[*], which cannot be told from a choice.
    val siteHasMaster =
      Internals.siteDefaults.contains("spark.master") || sys.env.contains("MASTER")
    start.optional("default_master").filter(_ => !siteHasMaster).foreach(conf.setMaster)
    val mode = "spark.submit.deployMode"
    if (Internals.siteDefaults.get(mode).contains("cluster") && conf.get(mode, "") != "cluster") {
      warn(s"$mode of spark-defaults.conf is ignored: set it in Doyen's configuration")
    }
    for ((key, value) <- start.map("defaults")) conf.setIfMissing(key, value)
    // An application has Spark to itself, and logs as under spark-submit.
    val runsJobs = !start.flag("application")
    if (runsJobs) JobOutput.defaultLevel.foreach(conf.setIfMissing("spark.log.level", _))
    val master = conf.get("spark.master")
    start.messages("adjustments").foreach(adjust(conf, master, _))
    confineUi(conf, start.flag("proxies_ui") && master != "yarn", warn)
    // Standalone has no setting for it.
    for (tag <- start.optional("tag") if master.startsWith("spark://")) {
      sys.props(SharedSparkContext.TagProperty) = tag
    }
    start.texts("explicit").foreach(check(conf, _))

    val classPath = start.texts("class_path").flatMap(download(_, conf, warn))
    classPath.foreach(jar => loader.addURL(jar.toURI.toURL))
    Conflicts.ofSettings(conf, loader).foreach(warn)
    append(conf, "spark.jars", classPath.map(_.toURI.toString))
    for ((key, paths) <- start.map("files")) {
      append(conf, key, paths.split(',').toSeq.map(ContextFiles.entryOf))
    }
    if (runsJobs) {
      append(conf, "spark.submit.pyFiles", ContextFiles.pythonPackages(conf, loader))
      append(conf, "spark.plugins", Seq(classOf[HostPlugin].getName))
      val listeners = "spark.sql.streaming.streamingQueryListeners"
      append(conf, listeners, Seq(classOf[StreamOwners].getName))
    }

    for ((key, value) <- conf.getAll if key.startsWith("spark.")) sys.props(key) = value
    sys.props(SharedSparkContext.PackagesProperty) = start.text("packages")
    if (start.flag("spare")) sys.props(Warehouse.SpareProperty) = "true"
    start.optional("warehouse").foreach(sys.props(Warehouse.FolderProperty) = _)
    Warehouse.driverFolders = new File(start.text("packages")).getAbsoluteFile.getParentFile ::
      start.optional("temporary").map(new File(_)).toList
    conf
  }

  /**
   * A placed JVM starts with its worker's folder, where a kill would leave Spark's scratch files for
   * good. Any other has this one already. Spark reads the property whenever it needs it.
   */
  private def useTemporaryFolder(conf: SparkConf, folder: String): Unit = {
    val property = "java.io.tmpdir"
    val options = Seq("default", "extra").map(kind => conf.get(s"spark.driver.${kind}JavaOptions", ""))
    if (!options.exists(_.contains(s"-D$property="))) sys.props(property) = folder
  }

  /** `spark-submit` ships them only with an application that is written in Python. */
  def addPythonFiles(context: SparkContext): Unit = {
    val added = Internals.addedFiles(context).map(Internals.fileName)
    val wanted = list(context.getConf, "spark.submit.pyFiles")
    wanted.filterNot(path => added(new File(path).getName)).foreach(context.addFile)
  }

  /** Changes this JVM's environment, for what Spark reads from nowhere else. */
  def setVariable(name: String, value: String): Unit = {
    val view = System.getenv()
    val field = view.getClass.getDeclaredField("m")
    field.setAccessible(true)
    field.get(view).asInstanceOf[java.util.Map[String, String]].put(name, value)
  }

  /**
   * Spark's UI has no login, so it listens on loopback if the server does or relays it. YARN's
   * proxy must reach it, and YARN installs a filter that turns other callers away.
   *
   * Spark takes the UI's address from SPARK_LOCAL_IP alone. Set at the JVM's start, that variable
   * would also move the address that executors connect to, and only the JVM knows the master.
   */
  private[host] def confineUi(conf: SparkConf, isProxied: Boolean, warn: String => Unit): Unit = {
    val isChosen = sys.env.contains("SPARK_LOCAL_IP") || conf.get("spark.master") == "yarn"
    val isEnabled = conf.get("spark.ui.enabled", "true").trim.equalsIgnoreCase("true")
    val ofServer = sys.env.get("DOYEN_SPARK_UI_ADDRESS").filter(_ => !isChosen)
    for (address <- if (isProxied) Some("127.0.0.1") else ofServer) {
      try {
        // Also while the UI is off: a context factory may turn it on.
        Internals.fixLocalAddress()
        setVariable("SPARK_LOCAL_IP", address)
        if (!sys.env.contains("SPARK_PUBLIC_DNS")) setVariable("SPARK_PUBLIC_DNS", address)
      } catch {
        case NonFatal(error) if isEnabled =>
          conf.set("spark.ui.enabled", "false")
          warn(s"Spark's UI is off, since it cannot be kept on loopback ($error): set SPARK_LOCAL_IP")
        case NonFatal(_) =>
      }
    }
  }

  /** Applies an entry of the driver's list, `adjustments.rs`, which also serves applications. */
  private def adjust(conf: SparkConf, master: String, adjustment: Message): Unit = {
    val isAmong = (list: String) => adjustment.texts(list).exists(master.startsWith)
    if (isAmong("masters") && !isAmong("except")) {
      val key = adjustment.text("key")
      adjustment.text("action") match {
        case "default" => conf.setIfMissing(key, adjustment.text("value"))
        case "set" => conf.set(key, adjustment.text("value"))
        case "append" => append(conf, key, adjustment.texts("value"))
        case "remove-prefix" =>
          for ((name, _) <- conf.getAll if name.startsWith(key)) {
            conf.remove(name)
            sys.props -= name
          }
      }
    }
  }

  /** Spark reads many settings only when a job needs them, and does not always name a bad one. */
  private def check(conf: SparkConf, key: String): Unit =
    try Internals.checkSetting(conf, key)
    catch {
      case NonFatal(error) =>
        throw new IllegalArgumentException(s"the setting $key is invalid: ${error.getMessage}")
    }

  private def download(uri: String, conf: SparkConf, warn: String => Unit): Seq[File] = {
    val files =
      try Internals.download(uri, conf)
      catch {
        case _: UnsupportedFileSystemException =>
          throw new MalformedURLException(s"unknown protocol: ${new URI(uri).getScheme}")
      }
    if (!files.exists(_.isFile)) warn(s"$uri of the context's class path does not exist")
    files.filter(_.isFile)
  }

  private[host] def list(conf: SparkConf, key: String): Seq[String] =
    conf.get(key, "").split(',').toSeq.map(_.trim).filter(_.nonEmpty)

  private def append(conf: SparkConf, key: String, values: Seq[String]): Unit =
    conf.set(key, (list(conf, key) ++ values).distinct.mkString(","))
}
