package doyen.host

import java.io.File

import scala.util.{Properties, Try}

import org.apache.spark.SPARK_VERSION
import org.apache.xbean.asm9.{Attribute, ClassReader, ClassVisitor, Label, Opcodes}

/** Refuses a job compiled for another Java or Scala, before its jar replaces a good one. */
private[doyen] object ClassCheck {
  private val JavaOffset = 44
  private val javaVersion = sys.props("java.class.version").takeWhile(_ != '.').toInt - JavaOffset
  private val scalaVersion = Properties.versionNumberString.split('.').take(2).mkString(".")

  def check(jars: List[File], mainClass: String): Unit = {
    // scalac marks only top-level classes.
    val topLevel = mainClass.takeWhile(_ != '$')
    // A damaged jar is reported by name when it is loaded.
    for (bytes <- Try(Jar.classFile(jars, topLevel)).getOrElse(None) if isClassFile(bytes)) {
      val java = (bytes(7) & 0xff) - JavaOffset
      if (java > javaVersion) {
        throw Refusal.loading(
          s"$mainClass was compiled for Java $java, and this context runs Java $javaVersion: " +
            s"compile it with `--release $javaVersion`, or start the server with a newer JAVA_HOME")
      }
      for (scala <- scalaOf(bytes, java) if scala != scalaVersion) {
        throw Refusal.loading(
          s"$mainClass was compiled for Scala $scala, and this context's Spark $SPARK_VERSION " +
            s"needs Scala $scalaVersion: rebuild the jar for Scala $scalaVersion, or choose " +
            "another Spark with the context setting spark.home")
      }
    }
  }

  private def isClassFile(bytes: Array[Byte]) =
    bytes.length > 8 && bytes.take(4).sameElements(Array(0xca, 0xfe, 0xba, 0xbe).map(_.toByte))

  /** Scala 2.13 writes signatures of version 5.2; before it 5.0, and before 2.12 for Java 6. */
  private def scalaOf(bytes: Array[Byte], java: Int): Option[String] = {
    var minor = Option.empty[Int]
    val signature = new Attribute("ScalaSig") {
      override def read(
          reader: ClassReader,
          offset: Int,
          length: Int,
          buffer: Array[Char],
          codeOffset: Int,
          labels: Array[Label]): Attribute = {
        minor = Some(reader.readByte(offset + 1))
        this
      }
    }
    // ASM refuses class files that are newer than itself; the version does not matter here.
    val reader = new ClassReader(bytes.updated(7, Opcodes.V1_8.toByte))
    val nothing = new ClassVisitor(Opcodes.ASM9) {}
    reader.accept(nothing, Array[Attribute](signature), ClassReader.SKIP_CODE)
    minor.map(minor => if (minor >= 2) "2.13" else if (java >= 8) "2.12" else "2.11")
  }
}
