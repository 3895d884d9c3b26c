import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.LongStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;

/** What the clients have done on all clusters together, and the check of it. */
final class Books {
    /** A record in its place. */
    record Entry(String topic, int partition, long offset, long timestamp, String value) {
        static Entry of(ConsumerRecord<String, String> it) {
            return new Entry(it.topic(), it.partition(), it.offset(), it.timestamp(), it.value());
        }
    }

    private static final int CUSTOMERS = 7;

    /** As it was acknowledged, without aborted transactions. */
    final Queue<Entry> written = new ConcurrentLinkedQueue<>();
    /** By the group. */
    final Queue<Entry> read = new ConcurrentLinkedQueue<>();
    /** The latest total of each customer, which Streams may not have committed yet. */
    final Map<String, Long> counted = new ConcurrentHashMap<>();
    private final AtomicInteger values = new AtomicInteger();

    static String customer(String value) {
        return value.split("/")[0];
    }

    String newValue() {
        int number = values.getAndIncrement();
        return "customer-" + number % CUSTOMERS + "/" + number;
    }

    boolean isAllRead() {
        return read.size() >= written.size();
    }

    boolean isAllCounted() {
        return counted.values().stream().mapToLong(Long::longValue).sum() >= written.size();
    }

    /** Prints the number of records. */
    void audit(String file) throws Exception {
        same("the cluster has", written, committed(file, Shop.INPUTS).stream().map(Entry::of).toList());
        same("the group has read", written, read);
        var counts = written.stream().collect(Collectors.groupingBy(it -> customer(it.value()), Collectors.counting()));
        List<String> totals = new ArrayList<>();
        counts.forEach((key, last) -> LongStream.rangeClosed(1, last).forEach(total -> totals.add(key + "=" + total)));
        same("Streams has written", totals,
            committed(file, List.of(Shop.TOTALS)).stream().map(it -> it.key() + "=" + it.value()).toList());
        System.out.println(written.size());
    }

    private static <T> void same(String what, Collection<T> wanted, Collection<T> found) {
        Map<T, Integer> surplus = new HashMap<>();
        found.forEach(one -> surplus.merge(one, 1, Integer::sum));
        wanted.forEach(one -> surplus.merge(one, -1, Integer::sum));
        var wrong = surplus.entrySet().stream().filter(one -> one.getValue() != 0).limit(10).toList();
        if (!wrong.isEmpty()) {
            throw new AssertionError(what + " " + found.size() + " of " + wanted.size() + "; too often by: " + wrong);
        }
    }

    /** Reads up to the high watermarks, so a transaction that hangs is noticed. */
    private static List<ConsumerRecord<String, String>> committed(String file, List<String> topics) throws Exception {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        var settings = Shop.settings(file, "isolation.level", "read_committed");
        try (var all = new KafkaConsumer<String, String>(Shop.settings(file));
            var consumer = new KafkaConsumer<String, String>(settings)) {
            var partitions = topics.stream().flatMap(topic -> all.partitionsFor(topic).stream())
                .map(it -> new TopicPartition(it.topic(), it.partition())).toList();
            var ends = all.endOffsets(partitions);
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            Shop.until(topics + " are read", () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(records::add);
                return partitions.stream().allMatch(it -> consumer.position(it) >= ends.get(it));
            });
        }
        return records;
    }
}
