import java.net.URI;
import org.apache.hadoop.fs.RawLocalFileSystem;
import org.apache.hadoop.io.compress.GzipCodec;

/** What Hadoop finds only in the jar of a run. */
public class Plugins {
  public static class Files extends RawLocalFileSystem {
    @Override
    public String getScheme() {
      return "shop";
    }

    @Override
    public URI getUri() {
      return URI.create("shop:///");
    }
  }

  public static class OfSite extends GzipCodec {}

  public static class Codec extends GzipCodec {
    @Override
    public String getDefaultExtension() {
      return ".shop";
    }
  }
}
