package doyen.host

import java.util.concurrent.{CompletableFuture, ConcurrentHashMap, ExecutionException}
import java.util.concurrent.{TimeUnit, TimeoutException}

import scala.collection.JavaConverters._

import org.apache.spark.sql.Dataset

/** The named objects of a context, for JVM and Python jobs alike. */
private[doyen] final class NamedStore {
  import NamedStore._

  private val entries = new ConcurrentHashMap[String, CompletableFuture[Entry]]

  /** Why a name is gone that no job removed. */
  private val dropped = new ConcurrentHashMap[String, String]

  def names: List[String] = entries.keySet.asScala.toList.sorted

  def get(name: String, timeoutMs: Long): Option[AnyRef] = {
    Option(dropped.get(name)).foreach(why => throw new IllegalStateException(why))
    Option(entries.get(name)).map(await(name, _, timeoutMs))
  }

  /** The object, or else the duty to create it. Other callers wait until the claim is settled. */
  def claim(name: String, timeoutMs: Long): Either[Claim, AnyRef] = {
    val mine = new CompletableFuture[Entry]
    Option(entries.putIfAbsent(name, mine)) match {
      case Some(other) => Right(await(name, other, timeoutMs))
      case None =>
        dropped.remove(name)
        Left(new Claim(name, mine))
    }
  }

  def forget(name: String): Unit = remove(name)

  def destroy(name: String): Unit = remove(name).foreach(_.thenAccept(_.unpersist()))

  /** Destroys an object, and makes `get` fail with the reason until it is created again. */
  def drop(name: String, why: String): Unit = {
    destroy(name)
    dropped.put(name, why)
  }

  /** The objects that exist. */
  def values: List[(String, AnyRef)] = entries.asScala.toList.collect {
    case (name, entry) if entry.isDone && !entry.isCompletedExceptionally => name -> entry.get.value
  }

  /** The data frames in the objects, which may be of a job's own classes. */
  def frames: List[Dataset[_]] = values.flatMap(named => framesIn(named._2, depth = 3))

  private def remove(name: String): Option[CompletableFuture[Entry]] = {
    dropped.remove(name)
    Option(entries.remove(name))
  }

  private def await(name: String, entry: CompletableFuture[Entry], timeoutMs: Long): AnyRef =
    try entry.get(timeoutMs, TimeUnit.MILLISECONDS).value
    catch {
      case failed: ExecutionException => throw failed.getCause
      case _: TimeoutException =>
        throw new TimeoutException(s"another job is still creating $name after $timeoutMs ms")
    }

  final class Claim private[NamedStore] (name: String, entry: CompletableFuture[Entry]) {
    def complete(value: AnyRef, unpersist: () => Unit): Unit =
      entry.complete(Entry(value, unpersist))

    /** Frees the name and fails those who wait. Does nothing once the claim is settled. */
    def fail(error: Throwable): Unit = if (!entry.isDone) {
      entries.remove(name, entry)
      entry.completeExceptionally(error)
    }
  }
}

private object NamedStore {
  final case class Entry(value: AnyRef, unpersist: () => Unit)

  private val PartsMax = 100

  private def framesIn(value: Any, depth: Int): List[Dataset[_]] = {
    def within(parts: Iterator[Any]) = parts.take(PartsMax).toList.flatMap(framesIn(_, depth - 1))
    value match {
      case frame: Dataset[_] => List(frame)
      case _ if depth == 0 => Nil
      case map: Map[_, _] => within(map.valuesIterator)
      case list: List[_] => within(list.iterator)
      case vector: Vector[_] => within(vector.iterator)
      case product: Product => within(product.productIterator)
      case _ => Nil
    }
  }

  /** JVM jobs store a `NamedDataFrame`, a class of the job API, and Python jobs the frame itself. */
  def frameIn(value: AnyRef): Option[Dataset[_]] = {
    val parts = value match {
      case wrapper: Product => wrapper.productIterator
      case other => Iterator(other)
    }
    parts.collectFirst[Dataset[_]] { case frame: Dataset[_] => frame }
  }
}
