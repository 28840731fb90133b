package doyen

/** Its name is the `errorClass` of a query that has failed. */
final class QueryFailed(message: String, cause: Throwable)
    extends Exception(message, cause, false, false)
