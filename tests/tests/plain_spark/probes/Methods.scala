package probes

import scala.reflect.runtime.universe._

/** Prints `CLASS METHOD` for the public methods. Java's reflection takes `private[spark]` for public. */
object Methods {
  private val mirror = runtimeMirror(getClass.getClassLoader)
  private val Classes = Seq(
    "SparkContext" -> Seq("SparkContext", "api.java.JavaSparkContext"),
    "SparkConf" -> Seq("SparkConf"),
    "SparkFiles" -> Seq("SparkFiles"),
    "SparkSession" -> Seq("sql.SparkSession", "sql.classic.SparkSession"),
    "Builder" -> Seq("sql.SparkSession$Builder", "sql.classic.SparkSession$Builder"),
    "StreamingQueryManager" ->
      Seq("sql.streaming.StreamingQueryManager", "sql.classic.StreamingQueryManager"))

  def main(arguments: Array[String]): Unit =
    for {
      (title, names) <- Classes
      name <- names
      found <- load(name).filter(_ => name != "SparkFiles").toList ++ load(name + "$")
      member <- mirror.classSymbol(found).toType.members
      if member.isMethod && member.isPublic && !member.isSynthetic
      if member.owner.fullName.startsWith("org.apache.spark.")
      if !member.owner.fullName.endsWith(".Logging") && !member.name.toString.contains("$")
      if !member.isConstructor || !found.getName.endsWith("$")
    } println(s"$title ${if (member.isConstructor) "new" else member.name}")

  /** Only Spark 4 has `classic`, and not every class has a companion. */
  private def load(name: String): Option[Class[_]] =
    try Some(Class.forName(s"org.apache.spark.$name", false, getClass.getClassLoader))
    catch { case _: ClassNotFoundException => None }
}
