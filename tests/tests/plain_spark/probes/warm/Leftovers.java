import java.util.Arrays;
import java.util.List;
import java.util.function.Supplier;

/**
 * In a warm JVM, prints what the check of static state says: after the hand-out, and with the
 * warm-up's name behind a list, a record and a lambda. Then it fails, while another thread goes on.
 */
public class Leftovers {
  private record Box(Supplier<String> content) {}

  static Object planted;

  public static void main(String[] arguments) throws Exception {
    if (arguments.length > 0) {
      check();
      String name = (String) Class.forName("doyen.host.WarmUp").getMethod("Name").invoke(null);
      planted = List.of(new Box(() -> name));
      check();
    }
    // Only a service of this jar names it.
    org.apache.hadoop.fs.FileSystem.getFileSystemClass("shop", null);
    Thread main = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> System.out.println("hook")));
    new Thread(() -> {
      while (main.isAlive()) Thread.yield();
      System.out.println("after " + main.getName());
    }).start();
    throw new IllegalStateException(Arrays.toString(new Throwable().getStackTrace()));
  }

  private static void check() throws Exception {
    try {
      Class.forName("doyen.host.WarmJvm").getMethod("checkStaticState").invoke(null);
      System.out.println("check: passed");
    } catch (java.lang.reflect.InvocationTargetException error) {
      System.out.println("check: " + error.getCause().getMessage());
    }
  }
}
