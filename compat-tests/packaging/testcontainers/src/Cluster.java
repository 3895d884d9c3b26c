import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.stream.Stream;
import org.testcontainers.containers.Network;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.lifecycle.Startables;
import org.testcontainers.utility.DockerImageName;

/** Three nodes, configured and awaited like the cluster in the kafka-cluster example of Testcontainers for Java. */
public final class Cluster {
    /** The example's readiness check, which prints the number of brokers. */
    private static final String READINESS_CHECK =
        "/opt/kafka/bin/kafka-log-dirs.sh --bootstrap-server localhost:9093 --describe | grep -o '\"broker\"' | wc -l";

    private Cluster() {}

    /** The arguments are the image, and commands to run in the first node. Their output is printed. */
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        try (Network network = Network.newNetwork()) {
            List<KafkaContainer> nodes = Stream.of("0", "1", "2").map(id -> node(image, network, id)).toList();
            Startables.deepStart(nodes).get();
            Instant deadline = Instant.now().plusSeconds(30);
            while (!shell(nodes.get(0), READINESS_CHECK).equals("3\n")) {
                if (Instant.now().isAfter(deadline)) {
                    throw new AssertionError("the readiness check did not count three brokers");
                }
            }
            RoundTrip.run(String.join(",", nodes.stream().map(KafkaContainer::getBootstrapServers).toList()));
            for (String command : List.of(arguments).subList(1, arguments.length)) {
                System.out.print(shell(nodes.get(0), command));
            }
            nodes.forEach(KafkaContainer::stop);
        }
    }

    private static KafkaContainer node(DockerImageName image, Network network, String id) {
        return new KafkaContainer(image)
            .withNetwork(network)
            .withNetworkAliases("broker-" + id)
            .withEnv("KAFKA_BROKER_ID", id)
            .withEnv("KAFKA_NODE_ID", id)
            .withEnv("KAFKA_CONTROLLER_QUORUM_VOTERS", "0@broker-0:9094,1@broker-1:9094,2@broker-2:9094")
            .withEnv("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "2")
            .withStartupTimeout(Duration.ofMinutes(1));
    }

    private static String shell(KafkaContainer node, String command) throws Exception {
        var result = node.execInContainer("sh", "-c", command);
        if (result.getExitCode() != 0) {
            throw new AssertionError(command + ": " + result);
        }
        System.err.print(result.getStderr());
        return result.getStdout();
    }
}
