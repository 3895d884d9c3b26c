import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.zip.CRC32;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Reads partition 0 with read_committed, from its start and then from a time. Arguments: servers, topic, time. */
final class Read {
    private Read() {
    }

    public static void main(String[] arguments) {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "isolation.level", "read_committed",
            "auto.offset.reset", "none", "fetch.max.wait.ms", 50);
        TopicPartition partition = new TopicPartition(arguments[1], 0);
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            print(consumer, partition);
            var found = consumer.offsetsForTimes(Map.of(partition, Long.parseLong(arguments[2])));
            consumer.seek(partition, found.get(partition).offset());
            print(consumer, partition);
        }
    }

    /** One line for each record until the end: offset, timestamp and the checksum of the value. */
    private static void print(KafkaConsumer<byte[], byte[]> consumer, TopicPartition partition) {
        long end = consumer.endOffsets(List.of(partition)).get(partition);
        while (consumer.position(partition) < end) {
            for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofMillis(100))) {
                CRC32 checksum = new CRC32();
                checksum.update(record.value());
                System.out.println("record " + record.offset() + " " + record.timestamp() + " " + checksum.getValue());
            }
        }
    }
}
