import org.apache.hadoop.io.compress.GzipCodec;

/** A site's codec that keeps the class loader of its first user. */
public class Keeper extends GzipCodec {
  static final ClassLoader FIRST = Thread.currentThread().getContextClassLoader();
}
