package org.apache.spark.sql.doyen

import java.io.File

import org.apache.hadoop.fs.{FileStatus, Path}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.catalyst.plans.logical.{LeafNode, LogicalPlan}
import org.apache.spark.sql.execution.datasources.{DataSource, FileIndex, HadoopFsRelation}

import _root_.doyen.host.SqlWarnings

/**
 * Spark compares the paths in a stream's logs as text, and a script's working folder has another
 * path in each run. This handles those that `stream_paths.py` does not see, as of views and tables.
 */
private object StreamPaths {
  private val FilesField = "leafDirToChildrenFiles"

  /** For an analysed plan. Spark 4.1 has moved the classes of streams, so none is imported. */
  def check(session: SparkSession, plan: LogicalPlan): Unit = plan.foreach {
    case leaf: LeafNode => leaf.productIterator.foreach {
      case files: HadoopFsRelation if files.location.getClass.getName.endsWith(".MetadataLogFileIndex") =>
        findSinkFiles(session, files.location)
      case source: DataSource if leaf.isStreaming =>
        for (table <- source.catalogTable; uri <- table.storage.locationUri if isOfRun(new Path(uri))) {
          val warn = RunScope.current.fold[String => Unit](SqlWarnings.add)(_.differs)
          warn(
            s"the table ${table.qualifiedName} lies in a working folder, whose path differs in each " +
              "run, so a stream may repeat or miss its files: give it a location elsewhere")
        }
      case _ =>
    }
    case _ =>
  }

  /** Lists a sink's files under the reader's path, if its log has another one for that folder. */
  private def findSinkFiles(session: SparkSession, index: FileIndex): Unit =
    for (path <- index.rootPaths) {
      val root = path.getFileSystem(session.sessionState.newHadoopConf()).makeQualified(path)
      val byFolder = Internals.read[Map[Path, Array[FileStatus]]](index, FilesField)
      val aliases = byFolder.keys.toList.filter { folder =>
        folder != root && (isOfRun(root) || isOfRun(folder)) && real(folder) == real(root)
      }
      if (aliases.nonEmpty) {
        val files = (root :: aliases).flatMap(byFolder.get).flatMap(_.toList).toArray
        Internals.field(index, FilesField).set(index, (byFolder -- aliases).updated(root, files))
      }
    }

  private def isOfRun(path: Path) = path.toString.contains(s"/${RunScope.FoldersName}/")

  private def real(path: Path) = new File(path.toUri.getPath).getCanonicalFile
}
