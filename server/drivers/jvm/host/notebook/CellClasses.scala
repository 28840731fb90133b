package doyen.host

import java.io.{ByteArrayInputStream, File, FileInputStream, FileNotFoundException, InputStream}
import java.net.URLEncoder
import java.nio.charset.StandardCharsets.ISO_8859_1
import java.util.concurrent.ConcurrentHashMap

import scala.annotation.tailrec
import scala.collection.mutable
import scala.util.Try

import org.apache.commons.io.{FileUtils, IOUtils}
import org.apache.spark.SparkContext
import org.apache.spark.sql.doyen.SessionInternals
import org.apache.xbean.asm9.{ClassReader, ClassVisitor, ClassWriter, Label, MethodVisitor}
import org.apache.xbean.asm9.Opcodes.{ASM9, INVOKESTATIC, POP}

/**
 * Defines the classes of all Scala statements in one JVM, driver or executor.
 *
 * Spark's `spark.repl.class.outputDir` does not serve. It would put a loader before the executors'
 * `JarSet`, which could then replace no jar, and make every context ask the driver for each class
 * that it lacks.
 *
 * They stay until the context ends, with some 20 kB of files for each line that a class or lambda
 * needs, because executors may still use them.
 */
private[doyen] final class CellClasses(set: JarSet) extends ClassLoader(set.base) {
  private val defined = mutable.Buffer.empty[Class[_]]

  def ownClass(name: String): Class[_] = synchronized {
    Option[Class[_]](findLoadedClass(name)).getOrElse {
      val file = CellClasses.read(name.replace('.', '/') + ".class")
      val bytes = CellClasses.guarded(file.getOrElse(throw new ClassNotFoundException(name)))
      defined += defineClass(name, bytes, 0, bytes.length)
      defined.last
    }
  }

  override def findClass(name: String): Class[_] = set.ownClass(name)

  /** Spark reads the class file of a closure to clean it. */
  override def getResourceAsStream(name: String): InputStream =
    if (!CellClasses.isCell(name)) set.view.getResourceAsStream(name)
    else CellClasses.read(name).map(new ByteArrayInputStream(_)).orNull

  /**
   * Frees the variables of these lines. Their classes stay, since Spark's loaders know them, and a
   * view may need them. Scala 2.13 keeps the variables in final static fields, which only `Unsafe`
   * can clear.
   */
  def release(isOwnLine: Int => Boolean): Unit = {
    val Holder = """\$line(\d+)\.\$(?:read|eval)\$""".r
    val holders = synchronized(defined.toList).filter(_.getName match {
      case Holder(line) => isOwnLine(line.toInt)
      case _ => false
    })
    val unsafeField = Class.forName("sun.misc.Unsafe").getDeclaredField("theUnsafe")
    unsafeField.setAccessible(true)
    def unsafe(method: String, arguments: AnyRef*) =
      unsafeField.getType.getMethods.filter(_.getName == method).head
        .invoke(unsafeField.get(null), arguments: _*)
    for (holder <- holders; field <- holder.getDeclaredFields) {
      // The line may have failed, and its class with it.
      if (field.getName != "MODULE$" && !field.getType.isPrimitive) {
        try {
          field.setAccessible(true)
          if (!java.lang.reflect.Modifier.isStatic(field.getModifiers)) {
            field.set(holder.getField("MODULE$").get(null), null)
          } else {
            val base = unsafe("staticFieldBase", field)
            unsafe("putObjectVolatile", base, unsafe("staticFieldOffset", field), null)
          }
        } catch { case _: LinkageError | _: NullPointerException => }
      }
    }
  }
}

private[doyen] object CellClasses {
  private val Guard = "doyen/host/CellGuard"
  private val Exits = Set("java/lang/System", "java/lang/Runtime", "scala/sys/package$")
  private val Stoppable = "org/apache/spark/(.*/)?(SparkSession|(Java)?SparkContext)".r.pattern
  private val Line = """\$line(\d{1,9})""".r

  /** The classes that the REPL puts around every line. */
  private val Wrapper = """\$(read|eval)(\$\$iw)*\$?\.class""".r.pattern

  /** On the driver, where the compilers of all sessions write. */
  @volatile var folder = Option.empty[File]

  /** On an executor, where the driver serves that folder. */
  @volatile private var uri = Option.empty[String]

  def isCell(name: String): Boolean = name.startsWith("$line")

  /** Makes the folder; returns its URI for executors. */
  def serve(context: SparkContext): String = {
    val (made, address) = SessionInternals.servedFolder(context, "doyen-cells")
    folder = Some(made)
    address
  }

  def fetchFrom(address: String): Unit = uri = Option(address)

  /**
   * Deletes the class files of an ended session's lines, except those that an executor may still
   * ask for: the lines with a class or a lambda, and the lines that those refer to. Their instances
   * may be in a global view, in another session's data frame or on a thread, and no list has all
   * such places.
   */
  def deleteUnneeded(isOwnLine: Int => Boolean): Unit = {
    def children(parent: File) = Option(parent.listFiles).toList.flatMap(_.toList)
    def text(file: File) = FileUtils.readFileToString(file, ISO_8859_1)
    def hasCode(file: File) =
      !Wrapper.matcher(file.getName).matches || text(file).contains("LambdaMetafactory")
    @tailrec
    def unreached(from: List[File], others: List[File]): List[File] = {
      val names = from.flatMap(children).iterator.map(text).flatMap(Line.findAllIn(_)).toSet
      val (reached, rest) = others.partition(line => names(line.getName))
      if (reached.isEmpty) rest else unreached(reached, rest)
    }
    val lines = folder.toList.flatMap(children).filter(_.getName match {
      case Line(number) => isOwnLine(number.toInt)
      case _ => false
    })
    val (withCode, others) = lines.partition(children(_).exists(hasCode))
    unreached(withCode, others).foreach(FileUtils.deleteQuietly)
  }

  private def read(path: String): Option[Array[Byte]] = {
    def all(input: InputStream) = try IOUtils.toByteArray(input) finally input.close()
    def encoded = path.split('/').map(URLEncoder.encode(_, "UTF-8")).mkString("/")
    try {
      folder.map(root => all(new FileInputStream(new File(root, path))))
        .orElse(uri.map(root => all(SessionInternals.open(s"$root/$encoded"))))
    } catch {
      case _: FileNotFoundException => None
      case error: RuntimeException if s"${error.getMessage}".endsWith("was not found.") => None
    }
  }

  /** The class with the calls of [[CellGuard]]. None of them changes the stack or its frames. */
  private def guarded(original: Array[Byte]): Array[Byte] = {
    val writer = new ClassWriter(0)
    val visitor = new ClassVisitor(ASM9, writer) {
      override def visitMethod(
          access: Int,
          name: String,
          descriptor: String,
          signature: String,
          exceptions: Array[String]): MethodVisitor =
        new Guarding(super.visitMethod(access, name, descriptor, signature, exceptions), name)
    }
    new ClassReader(original).accept(visitor, 0)
    // A method that is near the JVM's limit of size has no room for them.
    Try(writer.toByteArray).getOrElse(original)
  }

  private final class Guarding(next: MethodVisitor, method: String)
      extends MethodVisitor(ASM9, next) {
    private val passed = mutable.Set.empty[Label]

    private def call(name: String): Unit =
      next.visitMethodInsn(INVOKESTATIC, Guard, name, "()V", false)

    override def visitCode(): Unit = {
      super.visitCode()
      if (!method.startsWith("<")) call("checkCancelled")
    }

    override def visitLabel(label: Label): Unit = {
      passed += label
      super.visitLabel(label)
    }

    override def visitJumpInsn(opcode: Int, label: Label): Unit = {
      if (passed(label)) call("checkCancelled")
      super.visitJumpInsn(opcode, label)
    }

    override def visitMethodInsn(
        opcode: Int,
        owner: String,
        name: String,
        descriptor: String,
        isInterface: Boolean): Unit =
      if (Set("stop()V", "close()V")(name + descriptor) && Stoppable.matcher(owner).matches) {
        super.visitInsn(POP)
        call("ignoreStop")
      } else {
        if (Exits(owner) && (name == "exit" || name == "halt")) call("refuseExit")
        super.visitMethodInsn(opcode, owner, name, descriptor, isInterface)
      }
  }
}

/** What the code of Scala statements calls. It guards against mistakes, not against an attacker. */
object CellGuard {
  private val cancelled = ConcurrentHashMap.newKeySet[Thread]
  private val kept = new ThreadLocal[Any]

  /** In every loop and method, since the JVM cannot stop a thread that only computes. */
  def checkCancelled(): Unit = if (!cancelled.isEmpty && cancelled.remove(Thread.currentThread)) {
    Thread.interrupted()
    throw new InterruptedException("the statement was cancelled")
  }

  def refuseExit(): Unit = throw new UnsupportedOperationException(
    "exit does not end a session: delete the session instead")

  def ignoreStop(): Unit = println("stop() has no effect: delete the session instead")

  /** Hands the argument of a magic to the host. */
  def keep(value: Any): Unit = kept.set(value)

  private[host] def take(): Any = try kept.get finally kept.remove()

  private[host] def cancel(thread: Thread): Unit = cancelled.add(thread)

  private[host] def reset(): Unit = {
    cancelled.remove(Thread.currentThread)
    Thread.interrupted()
  }
}
