package doyen.host

import java.lang.instrument.{ClassFileTransformer, Instrumentation}
import java.security.ProtectionDomain

import scala.collection.JavaConverters._

import org.apache.spark.sql.doyen.WarmReset
import org.apache.xbean.asm9.{ClassReader, ClassWriter, Opcodes}
import org.apache.xbean.asm9.tree.{AbstractInsnNode, ClassNode, InsnList, InsnNode}
import org.apache.xbean.asm9.tree.{MethodInsnNode, VarInsnNode}

/**
 * A `spark-submit` that starts before its application is known. It warms up, tells the driver
 * `ready`, waits for one run, and answers `accepted`. In place of either it may say `unfit`, and
 * exit.
 *
 * All that happens in a call at the top of `SparkSubmit.main`, which returns the run's arguments.
 * So the run has the main thread, the stack and the exit of a cold one.
 */
object WarmJvm {
  private[host] val AddressProperty = "doyen.warm"
  private val Submit = "org.apache.spark.deploy.SparkSubmit"
  private val Builder = "java/lang/ProcessBuilder"

  @volatile private var instrumentation: Instrumentation = _
  @volatile private var changed = Set.empty[String]

  private[host] def install(ofAgent: Instrumentation): Unit = {
    instrumentation = ofAgent
    val signature = "([Ljava/lang/String;)[Ljava/lang/String;"
    prepend(Submit.replace('.', '/'), "main")(
      new MethodInsnNode(Opcodes.INVOKESTATIC, "doyen/host/WarmJvm", "arguments", signature),
      new VarInsnNode(Opcodes.ASTORE, 0))
    // Without this call, a child inherits the variables of the JVM's start, and not the run's.
    prepend(Builder, "start")(
      new MethodInsnNode(Opcodes.INVOKEVIRTUAL, Builder, "environment", "()Ljava/util/Map;"),
      new InsnNode(Opcodes.POP))
    new ProcessBuilder()
  }

  /** A later call comes from the application itself, and keeps its arguments. */
  def arguments(template: Array[String]): Array[String] =
    sys.props.remove(AddressProperty).fold(template)(file => await(new Channel(file), template))

  def namesOfLoadedCode(): WarmNames = new WarmNames(instrumentation.getAllLoadedClasses)

  def checkStaticState(): Unit = WarmLeftovers.check(instrumentation.getAllLoadedClasses)

  private def await(driver: Channel, template: Array[String]): Array[String] = {
    def attempt[T](what: String)(step: => T): T =
      try step
      catch {
        case error: Throwable =>
          val reason = error match {
            case Unfit(why) => why
            case _ => s"$what failed: $error"
          }
          driver.send("unfit", "reason" -> reason)
          sys.exit(1)
      }

    attempt("the warm-up")(WarmUp.useLoggingOfWarmUp())
    val fit = attempt("the check of the JVM")(new WarmFit(template.toList))
    val properties = attempt("the warm-up")(WarmUp.run(fit.settings))
    val names = attempt("the check of the JVM") {
      val names = namesOfLoadedCode()
      fit.checkSettings(fit.settings, names)
      names
    }
    attempt("the check of static state")(checkStaticState())
    // It gives memory back for the wait, and spares the run a collection.
    System.gc()
    driver.send("ready")
    val run = driver.receive().getOrElse(sys.exit(0))
    val arguments = run.texts("arguments")
    val (task, variables) = attempt("the hand-out") {
      val task = Agent.read(run.text("agent"))
      val variables = fit.check(arguments, task, properties.readOnce, names)
      if (task.map("env").nonEmpty && !changed(Builder)) {
        throw Unfit("with this Java, --env would not reach the JVM's child processes")
      }
      // In this order, since Log4j's configuration may name variables.
      OwnJvm.addVariables(task.map("env"))
      (task, variables)
    }
    driver.send("accepted")
    driver.close()
    sys.props("sun.java.command") = (Submit :: arguments).mkString(" ")
    WarmUp.useLoggingOfSite()
    val output = new RunOutput(task.text("report"))
    properties.reportChangesAtExit(output)
    names.reportLibrariesAtExit(variables, output)
    Agent.prepare(task, { context =>
      WarmReset.complete(context)
      for (key <- fit.inDoubt(context.getConf.getAll.toMap, names)) {
        output.warn(
          s"the application has set $key, which is not known to be safe in a warm JVM: " +
            "pass it with --conf to start cold")
      }
    })
    arguments.toArray
  }

  /** When this class is loaded, its methods of that name first give their first variable to `code`. */
  private def prepend(owner: String, method: String)(code: AbstractInsnNode*): Unit =
    instrumentation.addTransformer(new ClassFileTransformer {
      override def transform(
          loader: ClassLoader,
          name: String,
          redefined: Class[_],
          domain: ProtectionDomain,
          bytes: Array[Byte]): Array[Byte] =
        if (name != owner) null
        else {
          instrumentation.removeTransformer(this)
          val node = new ClassNode
          new ClassReader(bytes).accept(node, 0)
          for (found <- node.methods.asScala if found.name == method) {
            val first = new InsnList
            first.add(new VarInsnNode(Opcodes.ALOAD, 0))
            code.foreach(it => first.add(it.clone(null)))
            found.instructions.insert(first)
          }
          val writer = new ClassWriter(0)
          node.accept(writer)
          changed += owner
          writer.toByteArray
        }
    })
}

/** Why an application must start cold. Users read it, so it holds no value of a setting. */
final case class Unfit(reason: String) extends Exception(reason)
