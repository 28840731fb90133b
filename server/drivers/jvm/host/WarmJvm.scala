package doyen.host

import java.lang.instrument.{ClassFileTransformer, Instrumentation}
import java.security.ProtectionDomain

import scala.collection.JavaConverters._

import org.apache.spark.sql.doyen.WarmReset
import org.apache.xbean.asm9.{ClassReader, ClassWriter, Opcodes}
import org.apache.xbean.asm9.tree.{ClassNode, InsnList, MethodInsnNode, VarInsnNode}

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

  private[host] def install(instrumentation: Instrumentation): Unit =
    instrumentation.addTransformer(new ClassFileTransformer {
      override def transform(
          loader: ClassLoader,
          name: String,
          redefined: Class[_],
          domain: ProtectionDomain,
          bytes: Array[Byte]): Array[Byte] =
        if (name != Submit.replace('.', '/')) null
        else {
          instrumentation.removeTransformer(this)
          withCall(bytes)
        }
    })

  /** A later call comes from the application itself, and keeps its arguments. */
  def arguments(template: Array[String]): Array[String] =
    sys.props.remove(AddressProperty).fold(template)(file => await(new Channel(file), template))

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
    driver.send("ready")
    val run = driver.receive().getOrElse(sys.exit(0))
    val arguments = run.texts("arguments")
    val task = attempt("the hand-out") {
      val task = Agent.read(run.text("agent"))
      fit.check(arguments, task, properties.readOnce)
      // In this order, since Log4j's configuration may name variables.
      OwnJvm.addVariables(task.map("env"))
      for (site <- run.optional("python_site")) {
        val path = site +: sys.env.get("PYTHONPATH").toSeq
        OwnJvm.addVariables(Map("PYTHONPATH" -> path.mkString(":")))
      }
      task
    }
    driver.send("accepted")
    driver.close()
    sys.props("sun.java.command") = (Submit :: arguments).mkString(" ")
    WarmUp.useLoggingOfSite()
    properties.reportChangesAtExit(new RunOutput(task.text("report")))
    Agent.prepare(task, WarmReset.complete)
    arguments.toArray
  }

  private def withCall(submit: Array[Byte]): Array[Byte] = {
    val node = new ClassNode
    new ClassReader(submit).accept(node, 0)
    val signature = "([Ljava/lang/String;)[Ljava/lang/String;"
    val call = new InsnList
    call.add(new VarInsnNode(Opcodes.ALOAD, 0))
    call.add(new MethodInsnNode(Opcodes.INVOKESTATIC, "doyen/host/WarmJvm", "arguments", signature))
    call.add(new VarInsnNode(Opcodes.ASTORE, 0))
    node.methods.asScala.filter(_.name == "main").foreach(_.instructions.insert(call))
    val writer = new ClassWriter(0)
    node.accept(writer)
    writer.toByteArray
  }
}

/** Why an application must start cold. Users read it, so it holds no value of a setting. */
final case class Unfit(reason: String) extends Exception(reason)
