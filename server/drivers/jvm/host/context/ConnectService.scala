package doyen.host

import java.io.File
import java.lang.reflect.{InvocationHandler, InvocationTargetException, Method, Proxy}
import java.net.InetSocketAddress
import java.nio.charset.StandardCharsets.UTF_8
import java.nio.file.Files
import java.security.{MessageDigest, SecureRandom}
import java.util.concurrent.TimeUnit

import scala.util.Try
import scala.util.control.NonFatal

import org.apache.commons.lang3.ClassUtils
import org.apache.spark.{SPARK_VERSION, SparkContext}
import org.apache.spark.sql.SparkSession
import org.apache.spark.sql.doyen.{ConnectInternals, ConnectSessions}
import org.apache.spark.util.MutableURLClassLoader

/**
 * Spark Connect's service. It starts when the first client comes, listens on loopback, and refuses
 * calls without the token that only the driver and the servers get.
 *
 * Spark's own start cannot be used: 3.5 listens on every address without a login, and 4.1 takes its
 * token from the settings or the environment, which sessions and executors can read. Everything is
 * called by reflection, since Spark 3.5 lacks these classes.
 */
private[doyen] final class ConnectService(shared: Shared) {
  import ConnectService._

  private val loader = getClass.getClassLoader.asInstanceOf[MutableURLClassLoader]
  private var outcome: Option[(String, Any)] = None

  /** Answers with the service, or with why there is none. */
  def answer(command: Message): Unit = Jobs.background("start-connect") {
    val result = synchronized {
      if (outcome.isEmpty) outcome = Some(startOrExplain(command))
      outcome.toMap
    }
    shared.channel.send("connect", "result" -> result)
  }

  private def startOrExplain(command: Message): (String, Any) =
    try {
      val jar = command.optional("jar").map(new File(_)).filter(_ => !isInstalled)
      jar.foreach(file => loader.addURL(file.toURI.toURL))
      if (isInstalled) "Ok" -> start(jar, command.text("python"))
      else "Err" -> command.text("remedy")
    } catch {
      case error @ (NonFatal(_) | _: LinkageError) =>
        error.printStackTrace()
        val cause = Errors.title(Errors.causes(error).last).take(ErrorCharsMax)
        "Err" -> s"the service does not start with Spark $SPARK_VERSION: $cause"
    }

  private def isInstalled = Try(load(s"$ServicePackage.SparkConnectService")).isSuccess

  private def start(jar: Option[File], python: String): Map[String, Any] = {
    val context = shared.context
    // Spark Connect knows no other way to choose the Python of UDFs.
    SparkSettings.setVariable("PYSPARK_PYTHON", python)
    // The service's threads inherit it, and Spark 3.5 makes its sessions from it.
    SparkSession.setActiveSession(shared.session)
    // From here on, the cache tells the entries of clients from those of jobs.
    shared.caches.freshSession()
    val companion = module("SparkConnectService")
    ConnectInternals.separateArtifacts(context)
    if (SPARK_VERSION.startsWith("3.")) ConnectInternals.shareJars(shared.session, jar)
    else initialiseSessions(call(companion, "sessionManager"), context)
    watchSessions(companion)

    val random = new Array[Byte](32)
    new SecureRandom().nextBytes(random)
    val token = random.map(byte => f"${byte & 0xff}%02x").mkString
    val bytesMax =
      context.getConf.getSizeAsBytes(MessageSizeKey, "128m").min(Int.MaxValue.toLong).toInt
    val server = build(token, bytesMax)
    call(companion, "server_$eq", server)
    call(companion, "createListenerAndUI", context)
    call(server, "start")
    val port = call(server, "getPort")
    System.err.println(s"doyen: Spark Connect listens on 127.0.0.1:$port")
    Map("port" -> port, "token" -> token, "message_bytes_max" -> bytesMax)
  }

  /** Spark 4 makes its sessions from a base session, which 4.0.0 takes from the active one. */
  private def initialiseSessions(manager: AnyRef, context: SparkContext): Unit = {
    val base = ConnectInternals.isolatingSession(shared.session)
    SparkSession.setActiveSession(base)
    for (method <- manager.getClass.getMethods.find(_.getName == "initializeBaseSession")) {
      val takesContext = method.getParameterTypes.head.isInstance(context)
      method.invoke(manager, if (takesContext) context else () => base)
    }
  }

  /** Frees the cached data of each session that ends. Spark 3.5 has no event for an idle one. */
  private def watchSessions(companion: AnyRef): Unit = {
    val holders =
      if (SPARK_VERSION.startsWith("3.")) call(ConnectSessions.cacheOfSpark3(companion), "asMap")
      else ConnectSessions.mapOfSpark4(call(companion, "sessionManager"))
    ConnectSessions.install(holders.asInstanceOf[java.util.Map[AnyRef, AnyRef]])
    val clients = shared.connectClients
    shared.context.addSparkListener(clients.queries)
    if (!SPARK_VERSION.startsWith("3.")) {
      val manager = call(companion, "sessionManager")
      // From Spark 4.1 on, a flag says whether the session's id may be used again.
      val close = manager.getClass.getMethods.filter(_.getName == "closeSession").minBy(_.getParameterCount)
      val flags = List.fill(close.getParameterCount - 1)(java.lang.Boolean.FALSE)
      clients.manager = Some(key => unwrapped(close.invoke(manager, key :: flags: _*)))
    }
    Jobs.background("watch-connect-sessions") {
      while (!shared.context.isStopped) {
        Thread.sleep(LookEveryMs)
        clients.look()
        shared.caches.release()
      }
    }
  }

  private def build(token: String, bytesMax: Int): AnyRef = {
    val address = new InetSocketAddress("127.0.0.1", 0)
    val builder = call(load(s"$GrpcPackage.netty.NettyServerBuilder"), "forAddress", address)
    val service = load(s"$ServicePackage.SparkConnectService").getConstructor(classOf[Boolean])
    call(builder, "addService", service.newInstance(Boolean.box(false)).asInstanceOf[AnyRef])
    call(builder, "maxInboundMessageSize", Int.box(bytesMax))
    // Servers and this service ping each other, to find a peer whose host is gone.
    call(builder, "permitKeepAliveTime", Long.box(1), TimeUnit.SECONDS)
    call(builder, "permitKeepAliveWithoutCalls", Boolean.box(true))
    call(builder, "keepAliveTime", Long.box(PingSeconds), TimeUnit.SECONDS)
    call(builder, "keepAliveTimeout", Long.box(PingSeconds), TimeUnit.SECONDS)
    call(module("SparkConnectInterceptorRegistry"), "chainInterceptors", builder)
    // The last interceptor runs first.
    val interceptor = Array[Class[_]](load(s"$GrpcPackage.ServerInterceptor"))
    call(builder, "intercept", Proxy.newProxyInstance(loader, interceptor, new TokenCheck(token)))
    call(builder, "build")
  }

  private def load(name: String): Class[_] = Class.forName(name, false, loader)

  private def module(name: String): AnyRef = constant(s"$ServicePackage.$name$$", "MODULE$")

  private def constant(owner: String, name: String): AnyRef = load(owner).getField(name).get(null)

  /** A `ServerInterceptor`. */
  private final class TokenCheck(token: String) extends InvocationHandler {
    private val keys = List("token", "user", "session").map { name =>
      val marshaller = constant(s"$GrpcPackage.Metadata", "ASCII_STRING_MARSHALLER")
      name -> call(load(KeyClass), "of", s"doyen-$name", marshaller)
    }.toMap
    private val peerKey = constant(s"$GrpcPackage.Grpc", "TRANSPORT_ATTR_REMOTE_ADDR")
    private val serviceKey = constant(s"$GrpcPackage.Grpc", "TRANSPORT_ATTR_LOCAL_ADDR")
    private val valueOf = load(s"$GrpcPackage.Metadata").getMethod("get", load(KeyClass))
    private val startCall =
      load(s"$GrpcPackage.ServerCallHandler").getMethods.filter(_.getName == "startCall").head
    private val attributesOf = load(s"$GrpcPackage.ServerCall").getMethod("getAttributes")

    override def invoke(proxy: AnyRef, method: Method, arguments: Array[AnyRef]): AnyRef =
      if (method.getName != "interceptCall") method.invoke(this, Option(arguments).toSeq.flatten: _*)
      else {
        val (request, headers, next) = (arguments(0), arguments(1), arguments(2))
        def header(name: String) = Option(valueOf.invoke(headers, keys(name))).map(_.toString)
        val shown = header("token").map(_.getBytes(UTF_8))
        if (!shown.exists(MessageDigest.isEqual(_, token.getBytes(UTF_8))) && !isWorker(request)) {
          throw refusal("UNAUTHENTICATED", "connect through a Doyen server")
        }
        val login = header("user").map(ConnectSessions.userName)
        if (login.isDefined) ConnectSessions.haveLogins = true
        // Spark 4 refuses it by itself.
        if (SPARK_VERSION.startsWith("3.") && header("session").exists(shared.connectClients.hasEnded(login, _))) {
          throw refusal("FAILED_PRECONDITION", SessionClosed)
        }
        unwrapped(startCall.invoke(next, request, headers))
      }

    private def refusal(code: String, text: String): RuntimeException = {
      val described = call(constant(s"$GrpcPackage.Status", code), "withDescription", text)
      val error = call(described, "asRuntimeException").asInstanceOf[RuntimeException]
      // gRPC logs it.
      error.setStackTrace(Array.empty)
      error
    }

    private def isWorker(request: AnyRef): Boolean = {
      val attributes = attributesOf.invoke(request)
      (call(attributes, "get", peerKey), call(attributes, "get", serviceKey)) match {
        case (peer: InetSocketAddress, service: InetSocketAddress) =>
          StreamingWorkers.own(peer, service)
        case _ => false
      }
    }
  }
}

private object ConnectService {
  val ServicePackage = "org.apache.spark.sql.connect.service"
  val GrpcPackage = "org.sparkproject.connect.grpc"
  val KeyClass = s"$GrpcPackage.Metadata$$Key"
  val MessageSizeKey = "spark.connect.grpc.maxInboundMessageSize"
  val SessionClosed: String =
    "[INVALID_HANDLE.SESSION_CLOSED] The session has ended: it was killed, was idle for an hour, or has " +
      "made room for the 100 newer ones that Spark 3.5 keeps. Call spark.stop(), and create a new session."
  val PingSeconds = 60L
  val LookEveryMs = 1000L
  val ErrorCharsMax = 500

  /** Calls the method that takes these arguments; a static one if `target` is a class. */
  def call(target: AnyRef, name: String, arguments: AnyRef*): AnyRef = {
    val owner: Class[_] = target match {
      case owner: Class[_] => owner
      case _ => target.getClass
    }
    val types = arguments.map(_.getClass).toArray[Class[_]]
    val method = (owner.getMethods ++ owner.getDeclaredMethods)
      .find(it => it.getName == name && ClassUtils.isAssignable(types, it.getParameterTypes, true))
      .getOrElse(throw new NoSuchMethodException(s"${owner.getName}.$name"))
    method.setAccessible(true)
    unwrapped(method.invoke(target, arguments: _*))
  }

  def unwrapped(invocation: => AnyRef): AnyRef =
    try invocation
    catch { case error: InvocationTargetException => throw error.getCause }
}

/**
 * Spark runs a client's `foreachBatch` function or query listener in a Python process, which calls
 * the service back and cannot be given the token. It is recognised by its socket.
 */
private object StreamingWorkers {
  private val Module = "pyspark.sql.connect.streaming.worker."

  /** Whether such a child of this JVM holds the connection from `peer` to `service`. */
  def own(peer: InetSocketAddress, service: InetSocketAddress): Boolean = {
    val self = new File("/proc/self").getCanonicalFile.getName
    def isChild(process: File) =
      text(new File(process, "status")).split('\n').contains(s"PPid:\t$self")
    val workers = files(new File("/proc")).filter { process =>
      process.getName.forall(_.isDigit) && isChild(process) &&
      text(new File(process, "cmdline")).contains(Module)
    }
    val open = workers.flatMap(process => files(new File(process, "fd"))).flatMap { descriptor =>
      Try(Files.readSymbolicLink(descriptor.toPath).toString).toOption
    }
    open.nonEmpty && sockets(inTable(peer), inTable(service)).exists(link => open.contains(link))
  }

  /** An IPv4 address and port as in `/proc/net/tcp`. In `tcp6` a prefix comes before it. */
  private def inTable(address: InetSocketAddress): String = {
    val bytes = address.getAddress.getAddress.toList.takeRight(4).reverse
    bytes.map(byte => f"${byte & 0xff}%02X").mkString + f":${address.getPort}%04X"
  }

  /** The sockets with these two ends, as the links in `fd` name them. */
  private def sockets(local: String, remote: String): Seq[String] =
    for {
      table <- Seq("tcp", "tcp6")
      line <- text(new File(s"/proc/self/net/$table")).split('\n').toSeq
      columns = line.trim.split("\\s+")
      if columns.length > 9 && columns(1).endsWith(local) && columns(2).endsWith(remote)
    } yield s"socket:[${columns(9)}]"

  private def files(folder: File): Seq[File] = Option(folder.listFiles).toSeq.flatten

  private def text(file: File): String =
    Try(new String(Files.readAllBytes(file.toPath), UTF_8)).getOrElse("")
}
