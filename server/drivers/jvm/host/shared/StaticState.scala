package doyen.host

import scala.collection.JavaConverters._
import scala.collection.mutable

import org.apache.xbean.asm9.{ClassReader, Opcodes}
import org.apache.xbean.asm9.tree.{ClassNode, FieldInsnNode}

/** Finds the static fields, and the fields of Scala objects, that one run leaves for the next. */
private[doyen] object StaticState {
  private val Harmless = "L.*/(Logger|Log|Pattern|Regex|Enumeration\\$Value);".r.pattern

  private val scanned = mutable.WeakHashMap.empty[Jar, mutable.Map[String, List[String]]]

  /**
   * Call it before the run loads a class.
   *
   * @param prefix
   *   that of the application's own classes
   * @param hasExecutors
   *   other JVMs may have loaded classes that this one has not
   */
  def inherited(jars: JarSet, job: Job, prefix: String, hasExecutors: Boolean): List[String] =
    for {
      group <- jars.all.toList
      jar <- job.slots.flatMap(group.slots.get)
      own = jar.classes.keys.filter(_.startsWith(prefix)).toList.sorted
      loaded = own.filter(group.hasLoaded)
      name <- if (hasExecutors && loaded.nonEmpty) own else loaded
      field <- synchronized {
        val known = scanned.getOrElseUpdate(jar, mutable.Map.empty)
        known.getOrElseUpdate(name, Jar.classFile(List(jar.file), name).toList.flatMap(fieldsOf))
      }
    } yield s"${name.stripSuffix("$")}.$field"

  /** Those that hold anything but a constant. */
  private def fieldsOf(bytes: Array[Byte]): List[String] = {
    val node = new ClassNode
    new ClassReader(bytes).accept(node, ClassReader.SKIP_DEBUG | ClassReader.SKIP_FRAMES)
    val isObject = node.fields.asScala.exists(_.name == "MODULE$")
    val computed = for {
      method <- node.methods.asScala.toList
      write <- method.instructions.toArray.collect { case write: FieldInsnNode => write }
      if write.getOpcode == Opcodes.PUTSTATIC || write.getOpcode == Opcodes.PUTFIELD
      if write.getPrevious.getOpcode < 0 || write.getPrevious.getOpcode > Opcodes.LDC
    } yield write.name
    for {
      field <- node.fields.asScala.toList
      has = (flags: Int) => (field.access & flags) != 0
      if (isObject || has(Opcodes.ACC_STATIC)) && !has(Opcodes.ACC_ENUM | Opcodes.ACC_SYNTHETIC)
      if !field.name.matches("MODULE\\$|bitmap\\$.*") && !Harmless.matcher(field.desc).matches
      if computed.contains(field.name) || !isObject && !has(Opcodes.ACC_FINAL)
    } yield field.name.split("\\$\\$").last
  }
}
