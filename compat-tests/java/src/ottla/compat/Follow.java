package ottla.compat;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The consumer of compat-tests/storage/gaps: prints the offsets that it gets from OTTLA_POSITIONS on, until it is killed. */
final class Follow {
    private Follow() {}

    public static void main(String[] args) {
        Map<TopicPartition, Long> positions = new HashMap<>();
        for (String position : System.getenv("OTTLA_POSITIONS").split(" ")) {
            String[] fields = position.split(":");
            positions.put(new TopicPartition(fields[0], 0), Long.parseLong(fields[1]));
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", System.getenv("OTTLA_BOOTSTRAP"),
                "isolation.level", "read_committed", "auto.offset.reset", "none", "max.partition.fetch.bytes", 65536);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(positions.keySet());
            positions.forEach(consumer::seek);
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(it -> System.out.println(it.topic() + " " + it.offset()));
            }
        }
    }
}
