package doyen

/** Its name is the `errorClass` of a query that has failed. */
final class QueryFailed(message: String, cause: Throwable)
    extends Exception(message, cause, false, false)

/** The same for a query that was to resume a session. */
final class SessionEnded(message: String) extends Exception(message, null, false, false)
