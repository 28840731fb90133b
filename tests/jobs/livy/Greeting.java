package livy;

/** For SQL's {@code reflect}, after {@code ADD JAR}. */
public final class Greeting {
  public static String of(long number) {
    return "hello " + number;
  }
}
