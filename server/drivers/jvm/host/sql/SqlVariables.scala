package org.apache.spark.sql.doyen

import java.util.{Collections, WeakHashMap}

import scala.util.control.NonFatal

import org.apache.spark.internal.config.{ConfigProvider, ConfigReader}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.parser.ParserInterface
import org.apache.spark.sql.internal.{SQLConf, VariableSubstitution}
import org.apache.spark.util.Utils

/**
 * The variables that Spark replaces in the text of SQL, before it parses it.
 *
 * A setting is a variable too, with or without the prefix `hiveconf:`, `spark:` or `sparkconf:`. No
 * process gets the values of `env`.
 */
object SqlVariables {

  /** As in Spark's `ConfigReader`. */
  private val Reference = """\$\{(?:(\w+?):)?(\S+?)\}""".r
  private val SettingPrefixes = Set("spark", "sparkconf", "hivevar", "hiveconf")

  private val environments =
    Collections.synchronizedMap(new WeakHashMap[SparkSession, Map[String, String]])

  /**
   * Gives the prefix `env` these values in the session's SQL and settings, over those of the JVM.
   * Copies of the session do not inherit them.
   */
  def setEnvironment(session: SparkSession, variables: Map[String, String]): Unit =
    if (variables.nonEmpty) {
      environments.put(session, variables)
      bindEnvironment(session.sessionState.conf, session)
    }

  /** Takes over the substitution of a parser and of those that it wraps, as Delta's does Spark's. */
  def watch(session: SparkSession, parser: ParserInterface, warn: String => Unit): Unit = {
    def visit(owner: AnyRef, outer: List[AnyRef]): Unit =
      for (field <- Internals.fields(owner)) {
        if (field.getType == classOf[VariableSubstitution]) {
          // A lazy value, as Iceberg's is, would overwrite ours at its first use.
          for (getter <- field.getDeclaringClass.getDeclaredMethods) {
            if (getter.getName == field.getName && getter.getParameterCount == 0) {
              getter.setAccessible(true)
              // It may ask for the settings of the session, whose state is still being built.
              SQLConf.withExistingConf(new SQLConf)(getter.invoke(owner))
            }
          }
          field.setAccessible(true)
          field.set(owner, new Checked(session, warn))
        } else if (classOf[ParserInterface].isAssignableFrom(field.getType)) {
          field.setAccessible(true)
          Option(field.get(owner)).filterNot(outer.contains).foreach(visit(_, owner :: outer))
        }
      }
    try visit(parser, Nil)
    catch {
      case error @ (NonFatal(_) | _: LinkageError) =>
        warn(s"with ${parser.getClass.getName}, SQL may miss --env and its warnings: $error")
    }
  }

  private def variable(session: SparkSession, name: String): Option[String] =
    environments.getOrDefault(session, Map.empty).get(name)
      .orElse(RunScope.current.flatMap(_.variables.get(name)))
      .orElse(Option(System.getenv(name)))

  private def bindEnvironment(owner: AnyRef, session: SparkSession): Unit =
    Internals.read[ConfigReader](owner, "reader").bindEnv(new ConfigProvider {
      override def get(name: String): Option[String] = variable(session, name)
    })

  /** Substitutes as Spark does, and reports each variable that does not get a value. */
  private final class Checked(session: SparkSession, warn: String => Unit)
      extends VariableSubstitution {
    bindEnvironment(this, session)

    override def substitute(input: String): String = {
      // It throws if variables refer to each other in a circle.
      val output = super.substitute(input)
      if (input != null && conf.variableSubstituteEnabled) check(input, None)
      output
    }

    /** @param outer the variable of the SQL from whose value the text is, which may be a secret */
    private def check(text: String, outer: Option[String]): Unit =
      for (found <- Reference.findAllMatchIn(text)) {
        val (prefix, name) = (Option(found.group(1)), found.group(2))
        val subject = outer.fold(s"the variable ${found.matched}")("a variable in the value of " + _)
        def follow(value: Option[String], ifUnset: String) =
          value.fold(warn(s"$subject $ifUnset"))(check(_, outer.orElse(Some(found.matched))))
        prefix match {
          case Some("env") =>
            follow(variable(session, name), "is not set, and stays in the text: pass it with --env")
          case Some("system") =>
            follow(sys.props.get(name), "is no property of the driver's JVM, and stays in the text")
          case Some(other) if !SettingPrefixes(other) =>
            warn(s"$subject has a prefix that Spark does not know, and stays in the text")
          case _ =>
            val value = Option(conf.getConfString(name, null))
            if (super.substitute(found.matched) == Utils.REDACTION_REPLACEMENT_TEXT) {
              warn(
                s"$subject becomes ${Utils.REDACTION_REPLACEMENT_TEXT}, because Spark takes its " +
                  "name or value for a secret: pass it with --env, and give it the prefix env")
            } else follow(value, "is not set, and becomes empty: set it with --hivevar or SET")
        }
      }
  }
}
