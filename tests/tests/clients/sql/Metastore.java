import java.net.InetSocketAddress;
import org.apache.hadoop.hive.conf.HiveConf;
import org.apache.hadoop.hive.metastore.HiveMetaStore;
import org.apache.hadoop.hive.metastore.api.ThriftHiveMetastore;
import org.apache.thrift.server.TThreadPoolServer;
import org.apache.thrift.transport.TServerSocket;

/** Hive's metastore from Spark's jars. Its own main method would listen on every address. */
public class Metastore {
    public static void main(String[] arguments) throws Exception {
        System.setProperty("datanucleus.schema.autoCreateAll", "true");
        System.setProperty("hive.metastore.schema.verification", "false");
        System.setProperty("hive.metastore.warehouse.dir", arguments[0]);
        var handler = new HiveMetaStore.HMSHandler("test", new HiveConf());
        var socket = new TServerSocket(new InetSocketAddress("127.0.0.1", 0));
        System.out.println("127.0.0.1:" + socket.getServerSocket().getLocalPort() + " listens");
        var processor = new ThriftHiveMetastore.Processor<>(handler);
        new TThreadPoolServer(new TThreadPoolServer.Args(socket).processor(processor)).serve();
    }
}
