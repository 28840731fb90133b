package doyen.host

import java.io.{File, FileOutputStream}
import java.nio.file.{Files, StandardCopyOption}
import java.util.zip.{GZIPOutputStream, ZipOutputStream}

import org.apache.spark.SparkContext
import org.apache.spark.sql.doyen.Internals

/**
 * Empty archives in the place of files that Spark no longer ships. A Spark job that was submitted
 * earlier still fetches such a file on a new executor, and would fail if it were gone.
 */
private[doyen] final class Placeholders(context: SparkContext) {

  /** Each with the id of the first Spark job that does not fetch it. */
  private var files = Map.empty[File, Int]

  /** Files whose Spark jobs have ended, with the stages that later jobs may have taken over. */
  private var draining = Map.empty[File, Set[Int]]

  /** Empties files that Spark has forgotten, and deletes those of earlier calls that nothing needs. */
  def replace(forgotten: Iterable[File]): Unit = synchronized {
    forgotten.foreach(Placeholders.writeEmpty)
    for (next <- Internals.nextJobId(context)) {
      // The tracker learns of jobs late.
      if (next == 0 || context.statusTracker.getJobInfo(next - 1).isDefined) deleteUnneeded(next)
      files ++= forgotten.map(_ -> next)
    }
  }

  /** A file goes only when two calls have found no older job, since jobs can appear out of order. */
  private def deleteUnneeded(next: Int): Unit = {
    val jobs = Internals.waitingBarrierJobs(context) ++ context.statusTracker.getActiveJobIds()
    val stages = context.statusTracker.getActiveStageIds().toSet
    for ((file, firstWithout) <- files) {
      if (jobs.exists(_ < firstWithout)) draining -= file
      else if (!draining.contains(file)) draining += file -> stages
      else if (!draining(file).exists(stages)) {
        file.delete()
        files -= file
        draining -= file
      }
    }
  }
}

private[doyen] object Placeholders {

  def writeEmpty(file: File): Unit = {
    val empty = new File(file.getPath + ".empty")
    val out = new FileOutputStream(empty)
    // Spark unpacks a file by the ending of its name. Two blocks of zeros end a tar.
    if (file.getName.matches("(?i).*\\.(tar|tar\\.gz|tgz)")) {
      val tar = if (file.getName.matches("(?i).*gz")) new GZIPOutputStream(out) else out
      try tar.write(new Array[Byte](1024))
      finally tar.close()
    } else new ZipOutputStream(out).close()
    Files.move(empty.toPath, file.toPath, StandardCopyOption.REPLACE_EXISTING)
  }
}
