package doyen.host

import java.io.{BufferedOutputStream, File, FileOutputStream}
import java.nio.file.{Files, StandardCopyOption}
import java.util.zip.{Deflater, ZipEntry, ZipFile, ZipOutputStream}

import scala.collection.JavaConverters._
import scala.util.Try

import org.apache.commons.io.IOUtils
import org.apache.xbean.asm9.{ClassReader, ClassVisitor, ClassWriter, Handle, Label}
import org.apache.xbean.asm9.{MethodVisitor, Opcodes, Type}

/**
 * Rewrites calls to `Redirects`. No JVM has a supported way to intercept an exit, and a constructor
 * cannot return an object that exists.
 *
 * @param sharesSpark
 *   whether to redirect all that concerns other jobs of a context, and not only exits
 */
private[doyen] final class Redirection(sharesSpark: Boolean) {
  import Opcodes._

  private val Context = "org/apache/spark/SparkContext"
  private val JavaContext = "org/apache/spark/api/java/JavaSparkContext"
  private val Session = "org/apache/spark/sql/SparkSession"
  private val ClassicSession = "org/apache/spark/sql/classic/SparkSession"
  private val Builder = Session + "$Builder"
  private val ClassicBuilder = ClassicSession + "$Builder"
  private val Query = "org/apache/spark/sql/(?:streaming|classic)/StreamingQuery(?:Manager)?".r
  private val Streaming = "org/apache/spark/streaming/(?:api/java/Java)?StreamingContext".r
  private val FileClass = "java/io/(?:File|FileInputStream|FileReader)".r
  private val Cancellations = Set(
    "java/lang/Exception",
    "java/lang/InterruptedException",
    "org/apache/spark/SparkException",
    "org/apache/spark/sql/streaming/StreamingQueryException")
  private val Hook = "Ljava/lang/Thread;"
  private val Conf = "Lorg/apache/spark/SparkConf;"
  private val Text = "Ljava/lang/String;"
  private val AnyObject = "Ljava/lang/Object;"
  private val Signature = """META-INF/[^/]*\.(SF|RSA|DSA|EC)"""

  /** A class that has none of these needs no change. */
  private val words = Seq("exit", "halt") ++ Seq(
    "org/apache/spark/",
    "ShutdownHook",
    "getenv",
    "InterruptedException",
    "sleep",
    "ConfigFactory",
    "scala/sys/package",
    "scala/io/Source",
    "java/io/File",
    "java/nio/file/Path").filter(_ => sharesSpark)

  /** The classes that stay as they are, since ASM cannot read or write them. */
  var unreadable = List.empty[String]

  /** Writes `copy` and returns it, or returns the jar if it has no such call. */
  def apply(jar: File, copy: File): File = {
    val zip = new ZipFile(jar)
    try {
      val entries = zip.entries.asScala.map(_.getName).toList.distinct
      def content(name: String) = IOUtils.toByteArray(zip.getInputStream(zip.getEntry(name)))
      val changed = entries.filter(_.endsWith(".class")).flatMap { name =>
        val bytes = content(name)
        val result = Try(rewritten(bytes))
        // Those below META-INF are for a later Java.
        if (result.isFailure && !name.startsWith("META-INF/")) unreadable ::= name
        result.getOrElse(None).map(name -> _)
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

  private case class Call(
      opcode: Int,
      owner: String,
      name: String,
      descriptor: String,
      isInterface: Boolean) {
    val arguments: List[String] = Type.getArgumentTypes(descriptor).map(_.getDescriptor).toList

    def result: Type = Type.getReturnType(descriptor)
  }

  /** Each replacement leaves the stack as the call did, so the method's frames stay valid. */
  private final class Calls(next: MethodVisitor, parent: String) extends MethodVisitor(ASM9, next) {
    var isChanged = false

    /** Those that can catch what a kill makes a wait throw. */
    private var handlers = Set.empty[Label]
    private var isAtHandler = false

    override def visitTryCatchBlock(start: Label, end: Label, handler: Label, kind: String): Unit = {
      if (sharesSpark && Cancellations(kind)) handlers += handler
      next.visitTryCatchBlock(start, end, handler, kind)
    }

    override def visitLabel(label: Label): Unit = {
      isAtHandler = handlers(label)
      next.visitLabel(label)
    }

    /** Each handler has a frame, which comes just before its first instruction. */
    override def visitFrame(
        kind: Int,
        localCount: Int,
        locals: Array[AnyRef],
        stackCount: Int,
        stack: Array[AnyRef]): Unit = {
      next.visitFrame(kind, localCount, locals, stackCount, stack)
      if (isAtHandler) call("caught", "()V")
      isAtHandler = false
    }

    override def visitMethodInsn(
        opcode: Int,
        owner: String,
        name: String,
        descriptor: String,
        isInterface: Boolean): Unit = {
      val isRedirected = exit(owner, name, descriptor) ||
        sharesSpark && owner != parent && {
          val original = Call(opcode, owner, name, descriptor, isInterface)
          spark(original) || process(original)
        }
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

    private def spark(original: Call): Boolean = {
      import original.{arguments, descriptor, name, owner}
      // Java calls the methods of a Scala object through static ones.
      (owner.stripSuffix("$"), name) match {
        case (Context | JavaContext, "<init>")
            if arguments != List(s"L$Context;") && !owner.endsWith("$") =>
          for ((argument, index) <- arguments.zipWithIndex.reverse) {
            if (argument == Conf) call("configure", s"($Conf)V")
            else if (index < 2) call(if (index == 0) "master" else "name", s"($Text)V")
            else if (index == 2) emit(POP)
            else call("ignore", s"($AnyObject)V")
          }
          // The object that was never initialised, and its duplicate.
          emit(POP2)
          call(if (owner == Context) "context" else "javaContext", s"()$AnyObject") && cast(owner)
        case (Context, "getOrCreate") =>
          if (arguments.nonEmpty) call("configure", s"($Conf)V")
          replace(original, "existingContext", s"()$AnyObject") && cast(Context)
        case (Context | JavaContext | Session | ClassicSession, "stop" | "close") =>
          emit(arguments.map(_ => POP): _*) && replace(original, "stop", "()V")
        case (Context, "isStopped") => call("checkStopped", "()V") && keep(original)
        case (Context | JavaContext, "getReadOnlyConf") =>
          keep(original) && cast("org/apache/spark/SparkConf") && call("ownConf", s"($Conf)$Conf")
        case ("org/apache/spark/SparkEnv", "conf") =>
          keep(original) && call("ownConf", s"($Conf)$Conf")
        case (Context | JavaContext, "cancelJobGroup" | "cancelJobsWithTag") if arguments.size > 1 =>
          report("concernsAll", s"$name with a reason") && keep(original)
        case (Context, "cancelJobGroupAndFutureJobs" | "requestExecutors" | "requestTotalExecutors" |
            "killExecutor" | "killExecutors") |
            (Session | ClassicSession, "addArtifact" | "addArtifacts") =>
          report("concernsAll", name) && keep(original)
        case (Builder | ClassicBuilder, "getOrCreate" | "create") =>
          call(if (name == "create") "newSession" else "session", s"($AnyObject)$AnyObject") &&
          cast(original.result.getInternalName)
        case (Builder | ClassicBuilder, "withExtensions" | "connect" | "remote") =>
          emit(arguments.map(_ => POP): _*) && report("tooLate", name)
        case (Session | ClassicSession, "getActiveSession") =>
          replace(original, "activeSession", descriptor)
        case (Session | ClassicSession, "active") =>
          replace(original, "activeOrDefault", s"()$AnyObject") && cast(original.result.getInternalName)
        case (Session | ClassicSession, "getDefaultSession") =>
          replace(original, "defaultSession", descriptor)
        case (Session | ClassicSession, "setDefaultSession" | "clearDefaultSession") =>
          if (arguments.isEmpty) emit(ACONST_NULL)
          replace(original, "setDefaultSession", s"(L$Session;)V")
        case ("org/apache/spark/SparkFiles", "get") => replace(original, "file", descriptor)
        case ("org/apache/spark/SparkFiles", "getRootDirectory") =>
          replace(original, "rootDirectory", descriptor)
        case (Query(), "stop") => emit(DUP) && call("beforeStop", s"($AnyObject)V") && keep(original)
        case (Streaming(), "stop" | "close") => call("beforeStreamingStop", "()V") && keep(original)
        case (Query(), "isActive" | "status" | "active" | "get") =>
          keep(original) && call("checkNotCancelled", "()V")
        case _ => false
      }
    }

    /** Shutdown hooks, the environment and the working folder. */
    private def process(original: Call): Boolean = {
      import original.{arguments, descriptor}
      (original.owner, original.name) match {
        case ("java/lang/Runtime", "addShutdownHook") => replace(original, "addHook", descriptor)
        case ("java/lang/Runtime", "removeShutdownHook") => replace(original, "removeHook", descriptor)
        case ("scala/sys/package$", "addShutdownHook") | ("scala/sys/ShutdownHookThread$", "apply") =>
          keep(original) && emit(DUP) && call("moveHook", s"($Hook)V")
        case ("scala/sys/ShutdownHookThread", "remove") => call("removeHook", s"($Hook)Z")
        case ("java/lang/System", "getenv") =>
          call(if (arguments.isEmpty) "variables" else "variable", descriptor)
        case ("com/typesafe/config/ConfigFactory", "load" | "systemProperties") =>
          call("checkConfig", "()V") && keep(original)
        case ("scala/sys/package$", "env") => replace(original, "scalaVariables", descriptor)
        case (FileClass(), "<init>") if arguments == List(Text) =>
          call("path", s"($Text)$Text") && keep(original)
        case (FileClass(), "<init>") | ("java/nio/file/Paths", "get") | ("java/nio/file/Path", "of") |
            ("scala/io/Source$", "fromFile") if arguments.size == 2 && arguments.head == Text =>
          emit(SWAP) && call("path", s"($Text)$Text") && emit(SWAP) && keep(original)
        case _ => false
      }
    }

    private def keep(original: Call): Boolean = {
      import original._
      next.visitMethodInsn(opcode, owner, name, descriptor, isInterface)
      true
    }

    /** Calls a method without the original's receiver. */
    private def replace(original: Call, name: String, descriptor: String): Boolean =
      call(name, descriptor) && {
        original.opcode == INVOKESTATIC ||
        (if (descriptor.endsWith(")V")) emit(POP) else emit(SWAP, POP))
      }

    private def report(how: String, what: String): Boolean = {
      next.visitLdcInsn(what)
      call(how, s"($Text)V")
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
