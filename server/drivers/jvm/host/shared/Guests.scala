package doyen.host

import java.util.concurrent.ConcurrentHashMap

import scala.collection.JavaConverters._

import org.apache.spark.sql.doyen.RunScope

/** The applications that run in the shared context. */
private[doyen] object Guests {
  private val guests = new ConcurrentHashMap[String, Guest]

  RunScope.lookup = () => current.map(_.scope)

  def add(guest: Guest): Unit = guests.put(guest.job.id, guest)

  def remove(guest: Guest): Unit = guests.remove(guest.job.id, guest)

  def all: List[Guest] = guests.values.asScala.toList

  /** The one for which the calling thread works. */
  def current: Option[Guest] =
    if (guests.isEmpty) None else currentJob.flatMap(id => Option(guests.get(id)))

  /** Also on an executor, and on a pool's thread that only one job is likely to use. */
  def currentJob: Option[String] = Ownership.current.collect {
    case Owner.Known(id) => id
    case Owner.Unknown(List(id), _) => id
  }

  /** A script is reported as ended when its process is, a moment before its files have moved. */
  def awaitEnding(): Unit = if (!guests.isEmpty) all.foreach(_.awaitIfEnding())
}
