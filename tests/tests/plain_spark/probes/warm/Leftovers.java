import java.lang.management.ManagementFactory;
import java.lang.ref.Reference;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.*;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.management.ObjectName;
import sun.misc.Unsafe;

/**
 * Prints each static field and thread that holds something of a warm-up: its class loader, which
 * every configuration of Hadoop has, or its name, which its settings, folders and user have. Then it
 * fails, while another thread goes on.
 */
public class Leftovers {
  /** Shows that the search finds something. */
  static final Object PLANTED = List.of(new String[] {"/doyen-warm-up"});

  private static Unsafe unsafe;

  private record Step(Object value, String name, Step from) {
    String path() {
      return from == null ? name : from.path() + " " + name;
    }
  }

  public static void main(String[] arguments) throws Exception {
    Field instance = Unsafe.class.getDeclaredField("theUnsafe");
    instance.setAccessible(true);
    unsafe = (Unsafe) instance.get(null);
    search(roots());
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

  static List<Class<?>> classes() throws Exception {
    Object tree = ManagementFactory.getPlatformMBeanServer().invoke(
        new ObjectName("com.sun.management:type=DiagnosticCommand"), "vmClassHierarchy",
        new Object[] {null}, new String[] {String[].class.getName()});
    List<Class<?>> classes = new ArrayList<>();
    for (Matcher name = Pattern.compile("--([\\w.$]+)/\\w+\\s").matcher((String) tree); name.find(); ) {
      try {
        Class<?> found = Class.forName(name.group(1), false, Leftovers.class.getClassLoader());
        found.getDeclaredFields();
        classes.add(found);
      } catch (ClassNotFoundException | NoClassDefFoundError error) {
        // It is generated, or needs a library that Spark lacks.
      }
    }
    return classes;
  }

  private static Deque<Step> roots() throws Exception {
    Deque<Step> roots = new ArrayDeque<>();
    for (Class<?> owner : classes()) {
      if (owner.isRecord() || owner.getName().startsWith("doyen.host.Warm")) continue;
      for (Field field : owner.getDeclaredFields()) {
        if (!Modifier.isStatic(field.getModifiers()) || field.getType().isPrimitive()) continue;
        Object value = unsafe.getObject(unsafe.staticFieldBase(field), unsafe.staticFieldOffset(field));
        roots.add(new Step(value, owner.getName() + "." + field.getName(), null));
      }
    }
    for (Thread thread : Thread.getAllStackTraces().keySet()) {
      roots.add(new Step(thread, thread.getName(), null));
    }
    return roots;
  }

  private static void search(Deque<Step> open) {
    Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    Map<Class<?>, List<Field>> fields = new HashMap<>();
    Set<String> paths = new TreeSet<>();
    while (!open.isEmpty()) {
      Step step = open.remove();
      Object value = step.value;
      if (isOfWarmUp(value)) paths.add(step.path());
      else if (value == null || !seen.add(value)) continue;
      else if (value instanceof Object[] items) {
        for (Object item : items) if (item != null) open.add(new Step(item, "[]", step));
      } else {
        for (Field field : fields.computeIfAbsent(value.getClass(), Leftovers::references)) {
          open.add(new Step(unsafe.getObject(value, unsafe.objectFieldOffset(field)), field.getName(), step));
        }
      }
    }
    paths.forEach(path -> System.out.println("held by " + path));
  }

  private static boolean isOfWarmUp(Object value) {
    if (value instanceof ClassLoader loader) {
      return loader.getClass().getName().contains("WarmUp") || isOfWarmUp(loader.getParent());
    }
    return value instanceof String text && text.contains("doyen-warm-up");
  }

  /** Java hides the fields of lambdas and records. */
  private static List<Field> references(Class<?> owner) {
    if (owner == null || owner == Reference.class || owner.isHidden() || owner.isRecord()) return List.of();
    List<Field> all = new ArrayList<>(references(owner.getSuperclass()));
    for (Field field : owner.getDeclaredFields()) {
      if (!Modifier.isStatic(field.getModifiers()) && !field.getType().isPrimitive()) all.add(field);
    }
    return all;
  }
}
