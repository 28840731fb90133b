package org.apache.spark.sql.doyen

import java.io.ByteArrayOutputStream
import java.nio.channels.Channels

import scala.collection.JavaConverters._

import org.apache.arrow.memory.ArrowBuf
import org.apache.arrow.vector.{VectorSchemaRoot, VectorUnloader}
import org.apache.arrow.vector.ipc.WriteChannel
import org.apache.arrow.vector.ipc.message.MessageSerializer
import org.apache.arrow.vector.types.pojo.{Field, FieldType, Schema}
import org.apache.spark.sql.catalyst.InternalRow
import org.apache.spark.sql.catalyst.expressions.{BoundReference, Cast, UnsafeProjection, UnsafeRow}
import org.apache.spark.sql.execution.arrow.ArrowWriter
import org.apache.spark.sql.types._
import org.apache.spark.sql.util.ArrowUtils

/**
 * Cuts rows into pieces, each an Arrow stream of the schema and one batch. There is at least one.
 * The constructor throws if a column has a type that would lose its values.
 */
final class ArrowPieces(columns: StructType, pieceBytesMax: Long, send: ArrowPieces.Piece => Unit) {
  import ArrowPieces._

  private val inputs = columns.fields.toList.zipWithIndex.map { case (column, index) =>
    BoundReference(index, mapLeaves(column.name, column.dataType)(identity), nullable = true)
  }
  private val types = columns.fields.toList.map { column =>
    mapLeaves(column.name, column.dataType)(stored(column.name, _))
  }
  private val convert: InternalRow => InternalRow =
    if (inputs.map(_.dataType) == types) identity
    else UnsafeProjection.create(inputs.zip(types).map { case (input, wanted) =>
      if (input.dataType == wanted) input else Cast(input, wanted, Some(Zone))
    })

  private val schema = schemaWith(identity)

  /** Spark 3.5 does not grow a vector of durations. One of longs has the same bytes. */
  private val writerSchema = schemaWith {
    case _: DayTimeIntervalType => LongType
    case other => other
  }

  /** A null takes less room in Spark's row than in Arrow. */
  private val rowBytesMin = types.map(width).sum.max(8)

  private val allocator = ArrowUtils.rootAllocator.newChildAllocator("doyen", 0, Long.MaxValue)
  private val root = VectorSchemaRoot.create(writerSchema, allocator)
  private val writer = ArrowWriter.create(root)
  private val output = new ByteArrayOutputStream
  private var (rows, bytes) = (0, 0L)

  def add(row: UnsafeRow): Unit = {
    val size = row.getSizeInBytes.max(rowBytesMin)
    if (size > pieceBytesMax) throw rowTooLarge
    if (rows > 0 && bytes + size > PieceBytes) flush(isLast = false)
    writer.write(convert(row))
    rows += 1
    bytes += size
  }

  def finish(): Unit = flush(isLast = true)

  def close(): Unit = {
    root.close()
    allocator.close()
  }

  private def schemaWith(leaf: DataType => DataType): Schema =
    new Schema(columns.fields.toList.zip(types).map { case (column, dataType) =>
      val mapped = mapLeaves(column.name, dataType)(leaf)
      val field = ArrowUtils.toArrowField(column.name, mapped, true, Zone, false)
      val metadata = Map(TypeKey -> column.dataType.catalogString).asJava
      val fieldType = new FieldType(true, field.getType, null, metadata)
      new Field(field.getName, fieldType, field.getChildren)
    }.asJava)

  private def flush(isLast: Boolean): Unit = {
    writer.finish()
    output.reset()
    val channel = new CopyingChannel(output)
    MessageSerializer.serialize(channel, schema)
    val batch = new VectorUnloader(root).getRecordBatch
    try MessageSerializer.serialize(channel, batch)
    finally batch.close()
    if (output.size > pieceBytesMax) throw rowTooLarge
    send(Piece(output, rows, isLast))
    writer.reset()
    rows = 0
    bytes = 0
  }

  private def rowTooLarge = new IllegalStateException(
    s"a row has more than ${pieceBytesMax >> 20} MiB: select less, or write it to a table")
}

object ArrowPieces {
  private val PieceBytes = 1024 * 1024
  private val Zone = "UTC"

  /** The key of a field's metadata with the column's type in Spark. */
  private val TypeKey = "spark.type"

  final case class Piece(bytes: ByteArrayOutputStream, rows: Int, isLast: Boolean)

  /** Arrow's own way to read a buffer needs, in Spark 3.5, a constructor that Java 21 lacks. */
  private final class CopyingChannel(output: ByteArrayOutputStream)
      extends WriteChannel(Channels.newChannel(output)) {

    override def write(buffer: ArrowBuf): Unit = {
      val bytes = new Array[Byte](Math.toIntExact(buffer.readableBytes))
      buffer.getBytes(buffer.readerIndex, bytes)
      write(bytes)
    }
  }

  /** The same type with other leaves. User-defined types become what Spark stores them as. */
  private def mapLeaves(column: String, dataType: DataType)(
      leaf: DataType => DataType): DataType = {
    def inner(part: DataType) = mapLeaves(column, part)(leaf)
    dataType match {
      case defined: UserDefinedType[_] => inner(defined.sqlType)
      case array: ArrayType => ArrayType(inner(array.elementType))
      case map: MapType => MapType(inner(map.keyType), inner(map.valueType))
      case struct: StructType =>
        for (name <- struct.names.diff(struct.names.distinct)) {
          throw new IllegalArgumentException(
            s"the column $column has a struct with two fields named $name: rename one")
        }
        StructType(struct.fields.map(field => StructField(field.name, inner(field.dataType))))
      case other => leaf(other)
    }
  }

  private def stored(column: String, dataType: DataType): DataType = dataType match {
    case NullType | BooleanType | BinaryType | _: NumericType | _: StringType => dataType
    case DateType | TimestampType | TimestampNTZType | _: DayTimeIntervalType => dataType
    // Few readers of Arrow know its intervals of months.
    case _: YearMonthIntervalType | CalendarIntervalType => StringType
    case _ if dataType.typeName.startsWith("time(") => dataType
    case _ =>
      val remedy = if (dataType.typeName == "variant") "select to_json of it" else "cast it"
      throw new IllegalArgumentException(
        s"the column $column has values of the type ${dataType.catalogString}, which a result " +
          s"cannot hold: $remedy")
  }

  private def width(dataType: DataType): Int = dataType match {
    case struct: StructType => struct.fields.map(field => width(field.dataType)).sum
    case _: DecimalType => 16
    case _ => 8
  }
}
