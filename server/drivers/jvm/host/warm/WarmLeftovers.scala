package doyen.host

import java.lang.ref.Reference
import java.lang.reflect.{Field, Modifier}
import java.util.{ArrayDeque, Collections, IdentityHashMap}

import scala.annotation.{nowarn, tailrec}
import scala.collection.JavaConverters._
import scala.collection.mutable
import scala.util.Try

import sun.misc.Unsafe

/**
 * Checks that `WarmReset` has been complete on this Spark, Java and site. It searches what static
 * fields and threads hold for the warm-up's class loader, which every configuration of Hadoop has,
 * and for its name, which its settings, folders and user have.
 *
 * It cannot see a copied number or flag, weak and soft references, or the fields of a class that
 * names a missing library.
 */
private[doyen] object WarmLeftovers {
  private val SearchesMax = 3
  private val PauseMs = 1000L

  /** A copy of the system properties, of which Jetty reads only its own. */
  private val Harmless = """.*\.jetty\.util\.log\.Log\.__props""".r.pattern

  /** Reflection would initialise classes, and cannot read those of Java itself. */
  private val unsafe = OwnJvm.field[Unsafe](classOf[Unsafe], "theUnsafe", null)

  /** A search that does not find this is blind. */
  private object Planted {
    val names: java.util.List[String] = Collections.singletonList(s"/${WarmUp.Name}")
  }

  private final class Step(val value: AnyRef, val name: String, val from: Step) {
    def path: List[String] =
      Iterator.iterate(this)(_.from).takeWhile(_ != null).map(_.name).toList.reverse
  }

  /** Throws `Unfit` unless the search finds what is planted for it, and nothing else. */
  def check(classes: Array[Class[_]]): Unit = search(classes, SearchesMax)

  @tailrec
  private def search(classes: Array[Class[_]], searchesLeft: Int): Unit = {
    System.gc()
    val owners = Planted.getClass :: classes.toList.filterNot(_.getName.startsWith("doyen.host.Warm"))
    val (planted, paths) = holders(roots(owners)).partition(_.head.startsWith(Planted.getClass.getName))
    if (planted.isEmpty) throw Unfit("static state cannot be searched with this Java")
    if (paths.nonEmpty) {
      val path = paths.head.take(8).mkString(" > ")
      if (searchesLeft == 1) throw Unfit(s"static state keeps a part of the warm-up: $path")
      // A cleaner holds its object's resources until some time after a collection.
      Thread.sleep(PauseMs)
      search(classes, searchesLeft - 1)
    }
  }

  private def roots(owners: List[Class[_]]): Seq[Step] = {
    val statics = for {
      owner <- owners
      field <- references(owner) if Modifier.isStatic(field.getModifiers)
      name = s"${owner.getName}.${field.getName}" if !Harmless.matcher(name).matches
    } yield new Step(reader(field)(null), name, null)
    val threads = Thread.getAllStackTraces.keySet.asScala
    statics ++ threads.map(thread => new Step(thread, s"the thread ${thread.getName}", null))
  }

  /** The paths from the roots to what is of the warm-up, the shortest first. */
  private def holders(roots: Seq[Step]): List[List[String]] = {
    val seen = Collections.newSetFromMap(new IdentityHashMap[AnyRef, java.lang.Boolean])
    val readers = mutable.HashMap.empty[Class[_], List[(String, AnyRef => AnyRef)]]
    val open = new ArrayDeque[Step](roots.filter(_.value != null).asJava)
    val paths = mutable.ListBuffer.empty[List[String]]
    while (!open.isEmpty) {
      val step = open.remove()
      def follow(value: AnyRef, name: String): Unit =
        if (value != null && seen.add(value)) open.add(new Step(value, name, step))
      step.value match {
        case value if isOfWarmUp(value) => paths += step.path
        case _: String =>
        case items: Array[AnyRef] => items.foreach(follow(_, "[]"))
        case value =>
          val fields = readers.getOrElseUpdate(value.getClass, instanceFields(value.getClass))
          fields.foreach(field => follow(field._2(value), field._1))
      }
    }
    paths.toList
  }

  private def isOfWarmUp(value: AnyRef): Boolean = value match {
    case text: String => text.contains(WarmUp.Name)
    case _: WarmUp.WithoutSite => true
    case loader: ClassLoader => isOfWarmUp(loader.getParent)
    case _ => false
  }

  private def instanceFields(owner: Class[_]): List[(String, AnyRef => AnyRef)] =
    if (owner == null || owner == classOf[Reference[_]]) Nil
    else {
      val own = references(owner).filterNot(field => Modifier.isStatic(field.getModifiers))
      own.map(field => field.getName -> reader(field)) ++ instanceFields(owner.getSuperclass)
    }

  private def references(owner: Class[_]): List[Field] =
    try owner.getDeclaredFields.toList.filterNot(_.getType.isPrimitive)
    catch { case _: NoClassDefFoundError => Nil }

  @nowarn("cat=deprecation")
  private def reader(field: Field): AnyRef => AnyRef = {
    val isStatic = Modifier.isStatic(field.getModifiers)
    try {
      val offset = if (isStatic) unsafe.staticFieldOffset(field) else unsafe.objectFieldOffset(field)
      if (isStatic) _ => unsafe.getObject(unsafe.staticFieldBase(field), offset)
      else unsafe.getObject(_, offset)
    } catch {
      // Lambdas and records have no offsets.
      case _: UnsupportedOperationException =>
        if (!isStatic && Try(field.setAccessible(true)).isSuccess) field.get(_) else _ => null
    }
  }
}
