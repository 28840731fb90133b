package doyen.host

import java.io.ObjectOutputStream
import java.lang.invoke.SerializedLambda

import scala.collection.mutable

import org.apache.commons.io.output.NullOutputStream
import org.apache.spark.broadcast.Broadcast
import org.apache.spark.sql.Dataset
import org.apache.xbean.asm9.{ClassReader, ClassVisitor, ClassWriter, MethodVisitor, Opcodes}
import org.apache.xbean.asm9.commons.{ClassRemapper, Remapper}

/** What Spark would send to executors with an object: found by serialising it into nothing. */
private[doyen] final class References(root: AnyRef, isWanted: String => Boolean) {

  /** Classes of its instances. */
  val classes: mutable.Set[Class[_]] = mutable.Set.empty

  /** Its lambdas, each as the class and the method that implement it. */
  val lambdas: mutable.Set[(String, String)] = mutable.Set.empty

  /** Its strings for which `isWanted` holds. */
  val texts: mutable.Set[String] = mutable.Set.empty

  /** False if some of it could not be serialised, so that it may refer to anything. */
  val isComplete: Boolean =
    try {
      new Walk().writeObject(root)
      true
    } catch { case _: Exception | _: LinkageError | _: StackOverflowError => false }

  private final class Walk extends ObjectOutputStream(NullOutputStream.INSTANCE) {
    enableReplaceObject(true)

    override def annotateClass(found: Class[_]): Unit = {
      val element =
        Iterator.iterate[Class[_]](found)(_.getComponentType).dropWhile(_.isArray).next()
      classes += element
    }

    override def replaceObject(found: AnyRef): AnyRef = found match {
      case text: String =>
        if (isWanted(text)) texts += text
        text
      case lambda: SerializedLambda =>
        lambdas += lambda.getImplClass.replace('/', '.') -> lambda.getImplMethodName
        Array.tabulate[AnyRef](lambda.getCapturedArgCount)(lambda.getCapturedArg)
      case data: Dataset[_] => Array[AnyRef](data.queryExecution.analyzed, data.encoder)
      case broadcast: Broadcast[_] => Array[Any](broadcast.value)
      case _: java.io.Serializable => found
      case other =>
        classes += other.getClass
        null
    }
  }
}

/** A method with those of its class that it calls: their bytecode, and the other classes in it. */
private[doyen] final case class Code(bytes: Seq[Byte], named: Set[String])

private[doyen] object Code {
  def of(classFile: Array[Byte], methods: Set[String]): Code = {
    val reader = new ClassReader(classFile)
    val writer = new ClassWriter(0)
    val named = mutable.Set.empty[String]
    var called = methods
    val collect = new Remapper {
      override def map(name: String): String = {
        if (name != reader.getClassName) named += name.replace('/', '.')
        name
      }

      override def mapMethodName(owner: String, name: String, descriptor: String): String = {
        if (owner == reader.getClassName) called += name
        name
      }
    }
    val copy = new ClassRemapper(writer, collect)
    val filter = new ClassVisitor(Opcodes.ASM9) {
      override def visitMethod(
          access: Int,
          name: String,
          descriptor: String,
          signature: String,
          exceptions: Array[String]): MethodVisitor =
        if (methods(name)) copy.visitMethod(access, name, descriptor, signature, exceptions)
        else null
    }
    copy.visit(Opcodes.V1_8, 0, reader.getClassName, null, "java/lang/Object", null)
    reader.accept(filter, ClassReader.SKIP_DEBUG | ClassReader.SKIP_FRAMES)
    if (called == methods) Code(writer.toByteArray.toSeq, named.toSet) else of(classFile, called)
  }
}
