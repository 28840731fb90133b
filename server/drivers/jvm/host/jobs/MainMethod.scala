package doyen.host

import java.io.File
import java.lang.reflect.{InvocationTargetException, Method, Modifier}
import java.util.jar.JarFile

import scala.collection.JavaConverters._

/** How an application has ended, in the form of its result file. */
private[doyen] final case class Ending(code: Int, error: Option[Map[String, String]] = None) {
  def toJava: java.util.Map[String, Any] =
    (Map[String, Any]("exitCode" -> code) ++ error.map("error" -> _.asJava)).asJava
}

/** The `main` of an application's class. */
private[doyen] final class MainMethod(method: Method) {

  /** Throws what it throws. */
  def run(arguments: List[String]): Unit =
    try method.invoke(null, arguments.toArray[String].asInstanceOf[AnyRef])
    catch { case wrapped: InvocationTargetException => throw wrapped.getCause }
}

private[doyen] object MainMethod {

  /** The class that the task or else the jar's manifest names. Throws `Refusal`. */
  def className(task: Message, jar: File): String = task.optional("class").getOrElse {
    val opened = new JarFile(jar)
    val manifest =
      try Option(opened.getManifest)
      finally opened.close()
    manifest.flatMap(found => Option(found.getMainAttributes.getValue("Main-Class"))).getOrElse {
      throw Refusal.loading("the jar's manifest has no Main-Class: name the class, with --class")
    }
  }

  /** Throws `Refusal`. None of the class's code has run yet. */
  def find(name: String, loader: ClassLoader): MainMethod = {
    val methods =
      try Class.forName(name, false, loader).getMethods
      catch {
        case _: ClassNotFoundException =>
          throw Refusal.loading(s"Failed to load class $name: it is not in the application's jars")
      }
    val main = methods.find { method =>
      method.getName == "main" && Modifier.isStatic(method.getModifiers) &&
      method.getParameterTypes.toList == List(classOf[Array[String]])
    }
    new MainMethod(main.getOrElse {
      throw Refusal.loading(
        s"$name has no method main(String[]): name another class, or submit it as a job")
    })
  }
}
