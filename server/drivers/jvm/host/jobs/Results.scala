package doyen.host

import java.io.{BufferedOutputStream, FileOutputStream, FilterOutputStream, OutputStream}
import java.lang.ref.WeakReference
import java.util.concurrent.atomic.AtomicReference

import scala.collection.JavaConverters._

import com.fasterxml.jackson.core.{JsonFactory, JsonGenerator}

/** The job returned something that cannot be stored. */
private[doyen] final class ResultRefused(why: String)
    extends RuntimeException(s"the job returned, but its result $why")

/** Writes a job's result as JSON, mapped as spark-jobserver maps it. */
private[doyen] final class Results(bytesMax: Long) {
  private val DepthMax = 100

  /** A lazy sequence keeps the elements it has produced: an endless one would fill the heap. */
  private val RetainedElementsMax = 2000000

  private val factory = new JsonFactory

  /** Takes the result out of its holder, so that nothing here keeps the head of a stream. */
  def write(result: AtomicReference[Any], path: String): Unit = {
    val output = new BufferedOutputStream(new Limited(new FileOutputStream(path)))
    try {
      if (isByteStream(result.get)) {
        for (byte <- elements(result.getAndSet(null))) output.write(byte.asInstanceOf[Byte].toInt)
      } else {
        val json = factory.createGenerator(output)
        value(json, result.get, 0)
        json.flush()
      }
    } finally output.close()
  }

  private def value(json: JsonGenerator, any: Any, depth: Int): Unit = {
    if (depth > DepthMax) {
      throw new ResultRefused(s"is nested more than $DepthMax levels, or contains itself")
    }
    def array(items: Iterator[Any]): Unit = {
      json.writeStartArray()
      items.foreach(value(json, _, depth + 1))
      json.writeEndArray()
    }
    def obj(entries: Iterator[(Any, Any)]): Unit = {
      json.writeStartObject()
      for ((key, item) <- entries) {
        json.writeFieldName(key match {
          case symbol: Symbol => symbol.name
          case other => String.valueOf(other)
        })
        value(json, item, depth + 1)
      }
      json.writeEndObject()
    }
    any match {
      case null => json.writeNull()
      case number: Int => json.writeNumber(number)
      case number: Long => json.writeNumber(number)
      case number: Float => value(json, number.toDouble, depth)
      case number: Double if number.isNaN || number.isInfinite => json.writeNull()
      case number: Double => json.writeNumber(java.math.BigDecimal.valueOf(number).toString)
      case text: String => json.writeString(text)
      case flag: Boolean => json.writeBoolean(flag)
      case items: collection.Seq[_] => array(if (isLazy(items)) elements(items) else items.iterator)
      case map: Map[_, _] => obj(map.iterator)
      case items: Array[_] => array(items.iterator)
      case product: Product => array(product.productIterator)
      case map: java.util.Map[_, _] => obj(map.asScala.iterator)
      case items: java.util.List[_] => array(items.iterator.asScala)
      case other => json.writeString(other.toString)
    }
  }

  /** By name, since Scala 2.12 has no `LazyList`. */
  private def isLazy(any: Any): Boolean =
    any != null && Seq("Stream", "LazyList").exists { name =>
      any.getClass.getName.startsWith(s"scala.collection.immutable.$name")
    }

  /** A stream of bytes is JSON text already. */
  private def isByteStream(any: Any): Boolean =
    isLazy(any) && any.asInstanceOf[collection.Seq[Any]].headOption.exists(_.isInstanceOf[Byte])

  private def elements(stream: Any): Iterator[Any] = {
    val head = new WeakReference[Any](stream)
    var count = 0L
    stream.asInstanceOf[collection.Seq[Any]].iterator.map { element =>
      count += 1
      if (count == RetainedElementsMax && { System.gc(); head.get != null }) {
        throw new ResultRefused(s"holds a lazy sequence of more than $RetainedElementsMax elements")
      }
      element
    }
  }

  private final class Limited(file: OutputStream) extends FilterOutputStream(file) {
    private var written = 0L

    override def write(bytes: Array[Byte], offset: Int, length: Int): Unit = {
      written += length
      if (written > bytesMax) {
        throw new ResultRefused(
          s"has more than $bytesMax bytes: write large results to storage and return their place")
      }
      file.write(bytes, offset, length)
    }
  }
}
