package livy;

import java.io.IOException;
import java.net.URI;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.RawLocalFileSystem;

/** Local files as {@code keyed:///path}, for those who have the key, as with S3A. */
public final class KeyedFileSystem extends RawLocalFileSystem {
  @Override
  public URI getUri() {
    return URI.create("keyed:///");
  }

  @Override
  public void initialize(URI uri, Configuration conf) throws IOException {
    if (!"open=sesame".equals(conf.get("fs.keyed.secret.key"))) {
      throw new IOException("no credentials for " + uri);
    }
    super.initialize(uri, conf);
  }
}
