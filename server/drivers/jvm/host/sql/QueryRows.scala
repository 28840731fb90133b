package org.apache.spark.sql.doyen

import java.io.{ByteArrayOutputStream, DataOutputStream}
import java.nio.ByteBuffer
import java.util.concurrent.LinkedBlockingQueue
import java.util.concurrent.atomic.AtomicLong

import scala.collection.mutable
import scala.concurrent.Promise
import scala.reflect.classTag
import scala.util.{Failure, Success, Try}

import org.apache.spark.{SparkContext, SparkEnv, TaskContext}
import org.apache.spark.rdd.RDD
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.InternalRow
import org.apache.spark.sql.catalyst.expressions.{Alias, Literal, UnsafeProjection, UnsafeRow}
import org.apache.spark.sql.catalyst.plans.logical.{OneRowRelation, Project}
import org.apache.spark.sql.execution.{CollectLimitExec, CommandResultExec, LocalTableScanExec}
import org.apache.spark.sql.execution.{QueryExecution, SQLExecution, SparkPlan}
import org.apache.spark.sql.execution.adaptive.AdaptiveSparkPlanExec
import org.apache.spark.storage.{RDDBlockId, StorageLevel}
import org.apache.spark.unsafe.Platform
import org.apache.spark.util.ThreadUtils

/**
 * Reads the rows of a query in their order, without holding a partition in memory.
 *
 * A task returns a small partition, and writes a large one to a block on its executor's disk, from
 * where this reads it as a stream. Nothing is computed twice: a lost block fails the query.
 */
object QueryRows {
  private val ChunkBytes = 256 * 1024

  /** What all tasks together may return, and not write to disk. */
  private val ReturnedBytesMax = 8 * 1024 * 1024

  /** A `LIMIT` reads one partition first, and then ever more at once. */
  private val ScaleUp = 4

  /** The most bytes of Spark's own form of the rows, and the error for more. */
  final case class Limit(bytes: Long, message: String) {
    def check(size: Long): Unit = if (size > bytes) throw new IllegalStateException(message)
  }

  def within[T](session: SparkSession)(work: => T): T = session.withActive(work)

  def count(execution: QueryExecution): Long = local(execution) match {
    case Some(rows) => rows.length.toLong
    case None => SQLExecution.withNewExecutionId(execution)(execution.toRdd.count())
  }

  /** A row is valid only during the call of `consume`. */
  def foreach(context: SparkContext, execution: QueryExecution, limit: Limit)(
      consume: UnsafeRow => Unit): Unit = local(execution) match {
    case Some(rows) => rows.foreach(row => consume(row.asInstanceOf[UnsafeRow]))
    case None =>
      SQLExecution.withNewExecutionId(execution) {
        val plan = execution.executedPlan match {
          case adaptive: AdaptiveSparkPlanExec => adaptive.finalPhysicalPlan
          case other => other
        }
        new Reading(context, plan, limit, consume).run()
      }
  }

  /** The only row of a query like `SELECT 1`, for which Spark would run a job. */
  def constantRow(execution: QueryExecution): Option[InternalRow] = {
    val constants = execution.optimizedPlan match {
      case Project(columns, _: OneRowRelation) =>
        val literals = columns.collect { case Alias(literal: Literal, _) => literal }
        Some(literals).filter(_.size == columns.size)
      case _ => None
    }
    constants.map { literals =>
      val project = UnsafeProjection.create(literals.map(_.dataType).toArray)
      project(InternalRow.fromSeq(literals.map(_.value)))
    }
  }

  /** The rows, if they need no Spark job. */
  private def local(execution: QueryExecution): Option[Array[InternalRow]] = {
    constantRow(execution).map(Array(_)).orElse(execution.executedPlan match {
      case plan @ (_: LocalTableScanExec | _: CommandResultExec) => Some(plan.executeCollect())
      case _ => None
    })
  }

  /** What a task says of its partition. Without `chunks` they are in its block. */
  private final case class Output(bytes: Long, chunks: Option[List[Array[Byte]]])

  private final class Spool(rddId: Int, rowsMax: Long, bytesMax: Long, returnedMax: Int)
      extends (Iterator[InternalRow] => Output)
      with Serializable {

    def apply(rows: Iterator[InternalRow]): Output = {
      val task = TaskContext.get()
      var (taken, bytes) = (0L, 0L)
      val scratch = new Array[Byte](4096)
      val chunks = new Iterator[Array[Byte]] {
        // The reader sees by the size that the query is over its limit.
        def hasNext: Boolean = taken < rowsMax && bytes <= bytesMax && rows.hasNext

        def next(): Array[Byte] = {
          task.killTaskIfInterrupted()
          val chunk = new ByteArrayOutputStream
          val output = new DataOutputStream(chunk)
          while (output.size < ChunkBytes && hasNext) {
            val row = rows.next().asInstanceOf[UnsafeRow]
            output.writeInt(row.getSizeInBytes)
            row.writeToStream(output, scratch)
            taken += 1
            bytes += row.getSizeInBytes
          }
          chunk.toByteArray
        }
      }
      val first = if (chunks.hasNext) List(chunks.next()) else Nil
      if (first.forall(_.length <= returnedMax) && !chunks.hasNext) Output(bytes, Some(first))
      else {
        val (blocks, id) = (SparkEnv.get.blockManager, RDDBlockId(rddId, task.partitionId()))
        // An earlier attempt of this task may have left it.
        if (blocks.getStatus(id).isDefined) blocks.removeBlock(id)
        if (!blocks.putIterator(id, first.iterator ++ chunks, StorageLevel.DISK_ONLY)) {
          throw new IllegalStateException("the rows cannot be written to the executor's disk")
        }
        Output(bytes, None)
      }
    }
  }

  private final class Reading(
      context: SparkContext,
      plan: SparkPlan,
      limit: Limit,
      consume: UnsafeRow => Unit) {

    /** The rows from `start` to `end` count. Spark would shuffle them, which loses their order. */
    private val (source, start, end) = plan match {
      case cut: CollectLimitExec =>
        (cut.child, cut.offset.toLong, if (cut.limit < 0) Long.MaxValue else cut.limit.toLong)
      case _ => (plan, 0L, Long.MaxValue)
    }

    /** A new one, so that no cache has blocks under its id. */
    private val rdd: RDD[InternalRow] = source.execute().mapPartitions(rows => rows)
    private val row = new UnsafeRow(plan.output.size)
    private var (position, consumedBytes) = (0L, 0L)
    private var mayHaveBlocks = false

    def run(): Unit =
      try {
        val partitions = rdd.getNumPartitions
        var (from, size) = (0, if (end == Long.MaxValue) partitions else 1)
        while (from < partitions && position < end) {
          val until = (from.toLong + size).min(partitions.toLong).toInt
          read(from until until)
          from = until
          size = (size.toLong * ScaleUp).min(partitions.toLong).toInt
        }
      } finally {
        if (mayHaveBlocks && !context.isStopped) {
          context.unpersistRDD(rdd.id, blocking = false)
          // A cancelled task may still finish its block.
          context.cleaner.foreach(_.registerRDDForCleanup(rdd))
        }
      }

    /** Reads each partition as soon as it and those before it are there. */
    private def read(partitions: Range): Unit = {
      val arrivals = new LinkedBlockingQueue[Try[(Int, Output)]]
      val returnedMax = ReturnedBytesMax / partitions.size
      val (spooledBytes, overLimit) = (new AtomicLong, Promise[Unit]())
      // Tasks go on while this thread waits for the store, and must not fill the executors' disks.
      def arrive(index: Int, output: Output): Unit = {
        // With a `LIMIT`, partitions have rows that are not part of the result.
        val bytes = if (end == Long.MaxValue) spooledBytes.addAndGet(output.bytes) else 0L
        arrivals.put(Success(index -> output))
        if (bytes > limit.bytes) overLimit.trySuccess(())
      }
      val job = context.submitJob[InternalRow, Output, Unit](
        rdd,
        new Spool(rdd.id, end - position, limit.bytes, returnedMax),
        partitions,
        (index, output) => arrive(index, output),
        ())
      overLimit.future.foreach(_ => job.cancel())(ThreadUtils.sameThread)
      val fail = (error: Throwable) => arrivals.put(Failure(error))
      job.onComplete(_.failed.foreach(fail))(ThreadUtils.sameThread)
      val arrived = mutable.Map.empty[Int, Output]
      var received = 0
      try {
        for (index <- partitions.indices if position < end) {
          while (!arrived.contains(index) || end == Long.MaxValue && !arrivals.isEmpty) {
            val (at, output) = arrivals.take().get
            arrived(at) = output
            received += 1
            mayHaveBlocks |= output.chunks.isEmpty
            limit.check(output.bytes.max(spooledBytes.get))
          }
          arrived.remove(index).flatMap(_.chunks) match {
            case Some(chunks) => readChunks(chunks.iterator)
            case None => readBlock(RDDBlockId(rdd.id, partitions(index)))
          }
        }
      } finally {
        if (received < partitions.size) {
          mayHaveBlocks = true
          job.cancel()
        }
      }
    }

    private def readBlock(id: RDDBlockId): Unit = {
      val (blocks, tag) = (SparkEnv.get.blockManager, classTag[Array[Byte]])
      blocks.getLocalBytes(id) match {
        case Some(data) =>
          try {
            val input = data.toInputStream()
            try readChunks(SparkEnv.get.serializerManager.dataDeserializeStream(id, input)(tag))
            finally input.close()
          } finally blocks.releaseLockAndDispose(id, data)
        case None =>
          val block = blocks.get(id)(tag).getOrElse {
            throw new IllegalStateException(
              "an executor was lost with a part of the rows: run the query again")
          }
          readChunks(block.data.asInstanceOf[Iterator[Array[Byte]]])
      }
    }

    private def readChunks(chunks: Iterator[Array[Byte]]): Unit =
      while (position < end && chunks.hasNext) {
        val chunk = chunks.next()
        val sizes = ByteBuffer.wrap(chunk)
        var at = 0
        while (position < end && at < chunk.length) {
          val size = sizes.getInt(at)
          if (position >= start) {
            consumedBytes += size
            limit.check(consumedBytes)
            row.pointTo(chunk, Platform.BYTE_ARRAY_OFFSET.toLong + at + Integer.BYTES, size)
            consume(row)
          }
          position += 1
          at += Integer.BYTES + size
        }
      }
  }
}
