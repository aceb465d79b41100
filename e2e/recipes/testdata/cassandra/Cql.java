import java.net.InetAddress;
import org.apache.cassandra.config.DatabaseDescriptor;
import org.apache.cassandra.db.ConsistencyLevel;
import org.apache.cassandra.transport.SimpleClient;

/** Runs each argument as a statement on this machine's node, with consistency ALL. cqlsh is not published as a jar. */
public final class Cql {
  public static void main(String[] args) throws Exception {
    DatabaseDescriptor.clientInitialization();
    try (SimpleClient client = new SimpleClient(InetAddress.getLocalHost().getHostAddress(), 9042)) {
      client.connect(false);
      for (String statement : args) {
        System.out.println(client.execute(statement, ConsistencyLevel.ALL));
      }
    }
    System.exit(0);
  }
}
