package ottla.compat;

import java.time.Duration;
import java.util.Arrays;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The share consumer of compat-tests/storage/gaps: prints the offsets that it accepts in OTTLA_GROUP, until it is killed. */
final class ShareFollow {
    private ShareFollow() {}

    public static void main(String[] args) {
        var positions = Arrays.stream(System.getenv("OTTLA_POSITIONS").split(" "));
        Map<String, Object> settings =
                Map.of("bootstrap.servers", System.getenv("OTTLA_BOOTSTRAP"), "group.id", System.getenv("OTTLA_GROUP"));
        var bytes = new ByteArrayDeserializer();
        try (var consumer = new KafkaShareConsumer<>(settings, bytes, bytes)) {
            consumer.subscribe(positions.map(position -> position.split(":")[0]).toList());
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(it -> System.out.println(it.topic() + " " + it.offset()));
            }
        }
    }
}
