package org.apache.spark.sql.doyen

import java.lang.reflect.{InvocationHandler, InvocationTargetException, Method, Proxy}

import org.apache.spark.scheduler.SparkListenerInterface

/** Spark logs a listener's exception, but stops the context if the listener lacks a class. */
private final class GuardedListener(val listener: SparkListenerInterface)
    extends InvocationHandler {
  def invoke(proxy: AnyRef, method: Method, arguments: Array[AnyRef]): AnyRef =
    try method.invoke(listener, Option(arguments).getOrElse(Array.empty[AnyRef]).toSeq: _*)
    catch {
      case failed: InvocationTargetException =>
        throw (failed.getCause match {
          case error: LinkageError =>
            new IllegalStateException(s"${listener.getClass.getName} has failed", error)
          case other => other
        })
    }
}

private object GuardedListener {
  private val ownLoaders =
    Seq(classOf[SparkListenerInterface].getClassLoader, getClass.getClassLoader)

  /** Wraps the listener unless it is Spark's or the context's. */
  def wrap(listener: SparkListenerInterface): SparkListenerInterface =
    if (ownLoaders.contains(listener.getClass.getClassLoader)) listener
    else {
      val kind = classOf[SparkListenerInterface]
      val guard = new GuardedListener(listener)
      kind.cast(Proxy.newProxyInstance(kind.getClassLoader, Array[Class[_]](kind), guard))
    }

  /** What was given to `wrap`. */
  def unwrap(listener: SparkListenerInterface): SparkListenerInterface =
    if (!Proxy.isProxyClass(listener.getClass)) listener
    else Proxy.getInvocationHandler(listener) match {
      case guard: GuardedListener => guard.listener
      case _ => listener
    }
}
