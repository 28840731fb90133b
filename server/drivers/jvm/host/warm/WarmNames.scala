package doyen.host

import java.io.{BufferedInputStream, DataInputStream, File, InputStream}
import java.nio.charset.StandardCharsets.ISO_8859_1
import java.nio.file.{Files, Paths}
import java.util.zip.ZipFile

import scala.collection.JavaConverters._
import scala.collection.mutable

/**
 * The names of settings and variables in the code that has run before an application: these
 * classes, the JVM's native libraries, Spark's scripts and their shell. Any other name is the
 * application's own, or that of a library which starts as it would in a new JVM.
 */
private[doyen] final class WarmNames(classes: Array[Class[_]]) {
  import WarmNames._

  private val families = mutable.Set.empty[String]
  private val variables = mutable.HashMap.empty[String, String]
  private val libraries = mappedLibraries

  readClasses()
  for (file <- libraries ++ shell; name <- namesIn(file)) variables(name) = file.getName
  for (script <- Scripts; name <- wordsOfScript(new File(sys.env("SPARK_HOME"), s"bin/$script"))) {
    variables(name) = script
  }

  def hasFamilyOf(key: String): Boolean = families(familyOf(key.stripPrefix("spark.hadoop.")))

  def readerOfVariable(name: String): Option[String] = variables.get(name)

  /** Java cannot add to the environment that native code sees. */
  def reportLibrariesAtExit(added: Set[String], output: RunOutput): Unit = if (added.nonEmpty) {
    val known = libraries
    sys.addShutdownHook {
      for (file <- mappedLibraries -- known; name <- namesIn(file) if added(name)) {
        output.warn(
          s"${file.getName} may read the variable $name, which native code lacks in a warm JVM: " +
            "to start cold, give --driver-memory a value that no pool has")
      }
    }
  }

  private def readClasses(): Unit = {
    val foreign = classes.filterNot(it => it.isArray || it.getName.contains("doyen."))
    for ((jar, members) <- foreign.groupBy(jarOf)) {
      // A class loader would search all jars for each class.
      val zip = jar.map(new ZipFile(_))
      try for (member <- members) {
        val path = member.getName.replace('.', '/') + ".class"
        // A generated class has no file.
        val content = zip match {
          case Some(archive) => Option(archive.getEntry(path)).map(archive.getInputStream)
          case None => Option(member.getResourceAsStream(s"/$path"))
        }
        content.foreach(read(member.getName, _))
      } finally zip.foreach(_.close())
    }
  }

  private def read(name: String, content: InputStream): Unit = {
    val pool = try new ConstantPool(content) finally content.close()
    val readsVariables = pool.has("getenv") || (pool.has("scala/sys/package$") && pool.has("env"))
    for (text <- pool.literals) {
      if (readsVariables) variables(text) = name
      if (Key.pattern.matcher(text).lookingAt) families += familyOf(text)
    }
  }
}

private object WarmNames {
  private val Scripts = Seq("spark-submit", "spark-class", "load-spark-env.sh")
  private val Key = """[a-z]\w*\.""".r
  private val Family = """(spark\.)?\w*""".r

  /** `spark.sql` for Spark's `spark.sql.x`, and `fs` for Hadoop's `fs.x`. */
  private def familyOf(key: String): String = Family.findPrefixOf(key).mkString

  /** Without comments. */
  def textOfScript(file: File): String = {
    val text = if (file.isFile) new String(Files.readAllBytes(file.toPath), ISO_8859_1) else ""
    text.replaceAll("(?m)^\\s*#.*", "")
  }

  def wordsOfScript(file: File): Seq[String] = textOfScript(file).split("\\W+").toList

  private def jarOf(member: Class[_]): Option[File] =
    Option(member.getProtectionDomain.getCodeSource).flatMap(it => Option(it.getLocation))
      .filter(_.getProtocol == "file").map(it => new File(it.toURI)).filter(_.isFile)

  private def shell: Option[File] =
    sys.env.getOrElse("PATH", "/bin").split(":").map(new File(_, "bash")).find(_.isFile)

  /** Generated code has no name, and a library that was deleted after it was loaded has no file. */
  private def mappedLibraries: Set[File] = {
    val mappings = Files.readAllLines(Paths.get("/proc/self/maps"), ISO_8859_1).asScala
    val code = mappings.map(_.split(" +", 6)).filter(it => it.length == 6 && it(1).contains('x'))
    code.map(it => new File(it(5))).filter(file => file.isFile && file.canRead).toSet
  }

  /** The C strings of a program that are one word. */
  private def namesIn(file: File): mutable.Set[String] = {
    val names = mutable.Set.empty[String]
    val word = new java.lang.StringBuilder
    val bytes = new Array[Byte](1 << 16)
    val content = Files.newInputStream(file.toPath)
    try for (count <- Iterator.continually(content.read(bytes)).takeWhile(_ >= 0)) {
      var index = 0
      while (index < count) {
        val byte = bytes(index)
        if (byte == '_' || (byte > 0 && Character.isLetterOrDigit(byte.toInt))) word.append(byte.toChar)
        else {
          // Machine code has every single letter, and the symbols of C++ begin with `_`.
          if (byte == 0 && word.length > 1 && word.charAt(0) != '_') names += word.toString
          word.setLength(0)
        }
        index += 1
      }
    } finally content.close()
    names
  }

  /** Section 4.4 of the JVM's specification. Spark's ASM refuses the classes of a newer Java. */
  private final class ConstantPool(content: InputStream) {
    private val in = new DataInputStream(new BufferedInputStream(content))
    in.skipBytes(8)
    private val texts = new Array[String](in.readUnsignedShort)
    private val strings = mutable.ArrayBuffer.empty[Int]
    private var index = 1
    while (index < texts.length) {
      in.readUnsignedByte match {
        case 1 => texts(index) = in.readUTF
        case 8 => strings += in.readUnsignedShort
        case 7 | 16 | 19 | 20 => in.skipBytes(2)
        case 15 => in.skipBytes(3)
        case 3 | 4 | 9 | 10 | 11 | 12 | 17 | 18 => in.skipBytes(4)
        case 5 | 6 =>
          in.skipBytes(8)
          index += 1
      }
      index += 1
    }

    def has(text: String): Boolean = java.util.Arrays.asList(texts: _*).contains(text)

    def literals: Iterator[String] = strings.iterator.map(texts(_))
  }
}
