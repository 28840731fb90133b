package doyen.host

import java.io.{BufferedOutputStream, File, FileOutputStream}
import java.nio.file.{Files, StandardCopyOption}
import java.util.zip.{Deflater, ZipEntry, ZipFile, ZipOutputStream}

import scala.collection.JavaConverters._
import scala.util.Try

import org.apache.commons.io.IOUtils
import org.apache.spark.{SparkConf, SparkContext}
import org.apache.spark.api.java.JavaSparkContext
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.Internals
import org.apache.xbean.asm9.{ClassReader, ClassVisitor, ClassWriter, Handle}
import org.apache.xbean.asm9.{MethodVisitor, Opcodes, Type}

/**
 * What an application calls in place of `System.exit` and of starting or stopping Spark, in a JVM
 * that is not its own. `Redirection` puts these calls into a copy of its jar.
 */
object Redirects {

  /** It must not return. On an executor, an exit is what it was. */
  @volatile private[host] var onExit: Int => Unit = code => System.exit(code)

  def exit(code: Int): Unit = onExit(code)

  def exitOf(runtime: Runtime, code: Int): Unit = onExit(code)

  def stop(): Unit = System.err.println("doyen: stop() has no effect: the context is shared")

  def configure(conf: SparkConf): Unit = apply(conf.getAll.toMap)

  def master(master: String): Unit = apply(Map("spark.master" -> master))

  def extensions(): Unit = System.err.println(s"doyen: withExtensions ${Guest.TooLate}")

  def context(): AnyRef = SparkContext.getOrCreate()

  def javaContext(): AnyRef = new JavaSparkContext(SparkContext.getOrCreate())

  def session(builder: AnyRef): AnyRef = {
    val typed = builder.asInstanceOf[SparkSession.Builder]
    SharedMain.currentGuest.fold[AnyRef](typed.getOrCreate()) { guest =>
      apply(Internals.options(typed))
      guest.activate()
      guest.session
    }
  }

  private def apply(settings: Map[String, String]): Unit =
    for (guest <- SharedMain.currentGuest; note <- guest.configure(settings.asJava).asScala) {
      System.err.println(s"doyen: $note")
    }
}

/**
 * Rewrites calls to `Redirects`. No JVM has a supported way to intercept an exit, and a constructor
 * cannot return an object that exists.
 *
 * @param sharesSpark
 *   whether to redirect Spark's start and stop too, and not only exits
 */
private[doyen] final class Redirection(sharesSpark: Boolean) {
  import Opcodes._

  private val Context = "org/apache/spark/SparkContext"
  private val JavaContext = "org/apache/spark/api/java/JavaSparkContext"
  private val Session = "org/apache/spark/sql/SparkSession"
  private val ClassicSession = "org/apache/spark/sql/classic/SparkSession"
  private val Builder = Session + "$Builder"
  private val Conf = "Lorg/apache/spark/SparkConf;"
  private val Text = "Ljava/lang/String;"
  private val AnyObject = "Ljava/lang/Object;"
  private val Signature = """META-INF/[^/]*\.(SF|RSA|DSA|EC)"""

  /** Writes `copy` and returns it, or returns the jar if it has no such call. */
  def apply(jar: File, copy: File): File = {
    val zip = new ZipFile(jar)
    try {
      val entries = zip.entries.asScala.map(_.getName).toList.distinct
      def content(name: String) = IOUtils.toByteArray(zip.getInputStream(zip.getEntry(name)))
      // A class that ASM cannot read stays as it is.
      val changed = entries.filter(_.endsWith(".class")).flatMap { name =>
        Try(rewritten(content(name))).getOrElse(None).map(name -> _)
      }.toMap
      if (changed.isEmpty) jar
      else {
        val partial = new File(copy.getPath + ".partial")
        val out = new ZipOutputStream(new BufferedOutputStream(new FileOutputStream(partial)))
        out.setLevel(Deflater.BEST_SPEED)
        try for (name <- entries if !name.matches(Signature)) {
          out.putNextEntry(new ZipEntry(name))
          changed.get(name) match {
            case Some(bytes) => out.write(bytes)
            case None => IOUtils.copy(zip.getInputStream(zip.getEntry(name)), out)
          }
        } finally out.close()
        Files.move(partial.toPath, copy.toPath, StandardCopyOption.REPLACE_EXISTING)
        copy
      }
    } finally zip.close()
  }

  private def rewritten(bytes: Array[Byte]): Option[Array[Byte]] = {
    val text = new String(bytes, "ISO-8859-1")
    val ofSpark = Seq(Context, JavaContext, Session, ClassicSession)
    val words = Seq("exit", "halt") ++ ofSpark.filter(_ => sharesSpark)
    if (!words.exists(text.contains(_))) None
    else {
      val reader = new ClassReader(bytes)
      val writer = new ClassWriter(reader, ClassWriter.COMPUTE_MAXS)
      var methods = List.empty[Calls]
      val visitor = new ClassVisitor(ASM9, writer) {
        override def visitMethod(
            access: Int,
            name: String,
            descriptor: String,
            signature: String,
            exceptions: Array[String]): MethodVisitor = {
          val next = super.visitMethod(access, name, descriptor, signature, exceptions)
          methods ::= new Calls(next, reader.getSuperName)
          methods.head
        }
      }
      reader.accept(visitor, 0)
      if (methods.exists(_.isChanged)) Some(writer.toByteArray) else None
    }
  }

  /** Each replacement leaves the stack as the call did, so the method's frames stay valid. */
  private final class Calls(next: MethodVisitor, parent: String) extends MethodVisitor(ASM9, next) {
    var isChanged = false

    override def visitMethodInsn(
        opcode: Int,
        owner: String,
        name: String,
        descriptor: String,
        isInterface: Boolean): Unit = {
      val isRedirected = exit(owner, name, descriptor) ||
        sharesSpark && owner != parent && spark(opcode, owner, name, descriptor)
      if (!isRedirected) next.visitMethodInsn(opcode, owner, name, descriptor, isInterface)
    }

    /** A method reference, such as `System::exit`, is a handle among the arguments. */
    override def visitInvokeDynamicInsn(
        name: String,
        descriptor: String,
        bootstrap: Handle,
        arguments: AnyRef*): Unit = {
      val redirected = arguments.map {
        case handle: Handle => exitHandle(handle)
        case other => other
      }
      next.visitInvokeDynamicInsn(name, descriptor, bootstrap, redirected: _*)
    }

    private def exitHandle(handle: Handle): Handle = {
      def own(name: String, descriptor: String) = {
        isChanged = true
        new Handle(H_INVOKESTATIC, "doyen/host/Redirects", name, descriptor, false)
      }
      (handle.getOwner, handle.getName) match {
        case ("java/lang/System", "exit") => own("exit", "(I)V")
        case ("java/lang/Runtime", "exit" | "halt") => own("exitOf", "(Ljava/lang/Runtime;I)V")
        case _ => handle
      }
    }

    private def exit(owner: String, name: String, descriptor: String): Boolean =
      (owner, name) match {
        case ("java/lang/System", "exit") => call("exit", "(I)V")
        case ("java/lang/Runtime", "exit" | "halt") => call("exit", "(I)V") && emit(POP)
        case ("scala/sys/package$", "exit") =>
          if (descriptor.startsWith("()")) emit(ICONST_0)
          call("exit", "(I)V") && emit(POP, ACONST_NULL)
        case _ => false
      }

    private def spark(opcode: Int, owner: String, name: String, descriptor: String): Boolean = {
      val arguments = Type.getArgumentTypes(descriptor).map(_.getDescriptor).toList
      (owner, name) match {
        case (Context | JavaContext, "<init>") if arguments != List(s"L$Context;") =>
          for ((argument, index) <- arguments.zipWithIndex.reverse) {
            if (argument == Conf) call("configure", s"($Conf)V")
            else if (argument == Text && index == 0) call("master", s"($Text)V")
            else emit(POP)
          }
          // The object that was never initialised, and its duplicate.
          emit(POP2)
          call(if (owner == Context) "context" else "javaContext", s"()$AnyObject") && cast(owner)
        case (Context | JavaContext | Session | ClassicSession, "stop" | "close")
            if opcode != INVOKESTATIC =>
          emit(List.fill(arguments.size + 1)(POP): _*) && call("stop", "()V")
        case (Builder, "getOrCreate") =>
          call("session", s"($AnyObject)$AnyObject") &&
          cast(Type.getReturnType(descriptor).getInternalName)
        case (Builder, "withExtensions") => emit(POP) && call("extensions", "()V")
        case (_, "getOrCreate") if owner.stripSuffix("$") == Context && arguments == List(Conf) =>
          // The call itself stays: it returns the context that runs.
          emit(DUP)
          call("configure", s"($Conf)V")
          false
        case _ => false
      }
    }

    private def call(name: String, descriptor: String): Boolean = {
      next.visitMethodInsn(INVOKESTATIC, "doyen/host/Redirects", name, descriptor, false)
      isChanged = true
      true
    }

    private def emit(opcodes: Int*): Boolean = {
      opcodes.foreach(next.visitInsn)
      true
    }

    private def cast(to: String): Boolean = {
      next.visitTypeInsn(CHECKCAST, to)
      true
    }
  }
}
