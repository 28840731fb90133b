package doyen.host

import java.io.File
import java.net.URL
import java.util.ServiceConfigurationError
import java.util.zip.CRC32

import scala.util.Try

import org.apache.commons.io.IOUtils
import org.apache.spark.SparkConf
import org.apache.xbean.asm9.{ClassReader, ClassVisitor, MethodVisitor, Opcodes}

/** Tells the author of a job where the context does not use the job's own classes. */
private[doyen] object Conflicts {
  private val QualifiedName = """[\w$]+([./][\w$]+)+\(?""".r
  private val Notice = """(?i)(META-INF/.*|.*(license|notice|readme)[^/]*|.*/)""".r

  /** Settings that Spark accepts and that do not do what they do under `spark-submit`. */
  def ofSettings(conf: SparkConf, loader: ClassLoader): List[String] = {
    def isSet(key: String) = conf.get(key, "").trim.equalsIgnoreCase("true")
    val extensions = conf.get("spark.sql.extensions", "").split(',').toList.map(_.trim)
    val missing = extensions.filter(name => name.nonEmpty && loader.getResource(path(name)) == null)
    val loaders = List(
      "spark.driver.userClassPathFirst" -> ("applies to the context's cp and not to the jars of " +
        "jobs: put the library on the context's cp, or shade it"),
      "spark.executor.userClassPathFirst" -> ("puts the jars of all jobs on one class path of " +
        "the executors: a task may read another job's resources, and no jar can be replaced"))
    loaders.collect { case (key, effect) if isSet(key) => s"$key $effect" } ++ missing.map { name =>
      s"spark.sql.extensions names $name, which is not on the context's class path, so the " +
        "session runs without it: add its jar to the context's cp; a job's cp comes too late"
    }
  }

  /** Lines for the log of a job with the jars of these slots. */
  def ofClassPath(set: JarSet, slots: List[Int], mainClass: Option[String]): List[String] = {
    val jars = set.slots
    val own = slots.map(jars)
    val hidden = for {
      (slot, position) <- slots.zipWithIndex
      earlier <- (0 until slot).toList if !slots.take(position).contains(earlier)
      classes = jars(slot).otherVersionsIn(jars(earlier)) if classes.nonEmpty
    } yield s"${classes.size} classes of ${jars(slot).name}, such as ${classes.min}, are hidden " +
      s"by other versions in ${jars(earlier).name}, which this context loaded first"
    val borrowed = for {
      name <- mainClass if !own.exists(_.classes.contains(name))
      jar <- jars.values.find(_.classes.contains(name))
    } yield s"$name is not in the job's cp, and is taken from ${jar.name}, which another job loaded"
    val ownCode = mainClass.map(Jar.ownCode)
    val ownClasses =
      own.reverse.flatMap(_.classes).filter(entry => ownCode.exists(entry._1.startsWith)).toMap
    val others = set.classPaths.used.filter(_ != slots).map(_.map(jars))
    hidden ++ borrowed ++ hiddenByContext(ownClasses, set.base) ++
      others.flatMap(sharedState(ownClasses.keys, own, _))
  }

  private def hiddenByContext(classes: Map[String, Long], base: ClassLoader): Option[String] = {
    val differing = for {
      (name, checksum) <- classes.iterator
      url <- Option(base.getResource(path(name))).iterator if checksumOf(url) != checksum
    } yield s"classes of the job, such as $name, are hidden by other versions in ${place(url)}"
    differing.find(_ => true)
  }

  private def sharedState(classes: Iterable[String], own: List[Jar], other: List[Jar]) =
    for {
      common <- classes.find(name => other.exists(_.classes.contains(name)))
      resources = firstOfEach(own)
      file <- firstOfEach(other).collectFirst {
        case (name, checksum) if resources.get(name).exists(_ != checksum) => name
      }
    } yield s"classes such as $common are shared with the jobs of " +
      s"${other.map(_.name).mkString(",")}, whose $file differs: what such a class keeps in a " +
      "static field or a Scala object comes from the job that ran first"

  /** Which jar is behind an error of linkage or of a service file. */
  def explain(causes: List[Throwable], set: JarSet): Option[String] = {
    val own = set.classPaths.current
    val explanations = causes.iterator.flatMap {
      case error: ServiceConfigurationError => badProvider(error, own).iterator
      case error: LinkageError => classesIn(error, own).iterator.flatMap(hiddenBy(_, own, set))
      case _ => Iterator.empty
    }
    explanations.find(_ => true)
  }

  private def badProvider(error: Throwable, own: List[Jar]): Option[String] = {
    val names = namesIn(error)
    val found = for {
      jar <- own
      service <- names
      provider <- jar.providers(service) if names.contains(provider)
    } yield s"${jar.name} lists $provider in ${Jar.ServiceFolder}$service: add that class and " +
      "what it needs to the job's cp, or remove the line"
    found.headOption
  }

  private def hiddenBy(name: String, own: List[Jar], set: JarSet): Option[String] =
    own.find(_.classes.contains(name)).flatMap { jar =>
      val inContext = Option(set.base.getResource(path(name))).map(place)
      val first = set.slots.toList.sortBy(_._1).map(_._2).find(_.classes.contains(name))
      val inOtherJar = first.filter(_.classes(name) != jar.classes(name)).map { other =>
        s"${other.name}, which this context loaded first"
      }
      inContext.orElse(inOtherJar).map { where =>
        s"$name of ${jar.name} is hidden by the copy in $where: build against that version, or " +
          "shade the library"
      }
    }

  /** The class that lacks a member comes first. Before Java 21 a field is named without it. */
  private def classesIn(error: LinkageError, own: List[Jar]): List[String] = {
    val (methods, classes) = namesIn(error).partition(_.endsWith("("))
    val ofField = for {
      frame <- error.getStackTrace.take(1).toList if error.isInstanceOf[NoSuchFieldError]
      bytes <- Jar.classFile(own.map(_.file), frame.getClassName).toList
      owner <- Try(ownersOfField(bytes, error.getMessage)).getOrElse(Nil)
    } yield owner
    methods.map(Jar.packageOf) ++ ofField ++ classes
  }

  private def ownersOfField(classFile: Array[Byte], field: String): List[String] = {
    var owners = List.empty[String]
    val collect = new MethodVisitor(Opcodes.ASM9) {
      override def visitFieldInsn(code: Int, owner: String, name: String, kind: String): Unit =
        if (name == field) owners :+= owner.replace('/', '.')
    }
    val methods = new ClassVisitor(Opcodes.ASM9) {
      override def visitMethod(
          access: Int,
          name: String,
          descriptor: String,
          signature: String,
          exceptions: Array[String]): MethodVisitor = collect
    }
    new ClassReader(classFile).accept(methods, ClassReader.SKIP_DEBUG)
    owners
  }

  private def namesIn(error: Throwable): List[String] =
    QualifiedName.findAllIn(Errors.messageOf(error)).map(_.replace('/', '.')).toList

  /** The resources that a class path gives to its code, without licences and build records. */
  def firstOfEach(jars: List[Jar]): Map[String, Long] =
    jars.reverse.flatMap(_.resources).filterNot(entry => isNotice(entry._1)).toMap

  private def isNotice(name: String) = Notice.pattern.matcher(name).matches

  private def place(inBase: URL) =
    s"${new File(inBase.getPath.takeWhile(_ != '!')).getName} of Spark or the context's cp"

  private def checksumOf(url: URL): Long = {
    val checksum = new CRC32
    checksum.update(IOUtils.toByteArray(url))
    checksum.getValue
  }

  private def path(className: String) = className.replace('.', '/') + ".class"
}
