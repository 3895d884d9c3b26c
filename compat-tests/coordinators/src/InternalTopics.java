import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.MessageFormatter;
import org.apache.kafka.common.message.FetchRequestData;
import org.apache.kafka.common.message.FetchResponseData;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.RecordBatch;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.coordinator.common.runtime.CoordinatorRecord;
import org.apache.kafka.coordinator.common.runtime.CoordinatorRecordSerde;
import org.apache.kafka.coordinator.group.GroupCoordinatorRecordSerde;
import org.apache.kafka.coordinator.group.generated.ConsumerGroupMemberMetadataValue;
import org.apache.kafka.coordinator.group.modern.consumer.ConsumerGroupMember;
import org.apache.kafka.coordinator.share.ShareCoordinatorRecordSerde;
import org.apache.kafka.coordinator.transaction.TransactionCoordinatorRecordSerde;
import org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter;
import org.apache.kafka.tools.consumer.OffsetsMessageFormatter;
import org.apache.kafka.tools.consumer.ShareGroupMessageFormatter;
import org.apache.kafka.tools.consumer.TransactionLogMessageFormatter;
import org.apache.kafka.tools.consumer.group.share.ShareGroupStateMessageFormatter;

/** The topics of the coordinators, read with Kafka's classes. */
final class InternalTopics {
    private static final String GROUPS = "__consumer_offsets", TRANSACTIONS = "__transaction_state",
        SHARES = "__share_group_state";
    private static final Map<String, CoordinatorRecordSerde> SERDES = new TreeMap<>(Map.of(
        GROUPS, new GroupCoordinatorRecordSerde(), TRANSACTIONS, new TransactionCoordinatorRecordSerde(),
        SHARES, new ShareCoordinatorRecordSerde()));
    /** Every type that Kafka still writes. */
    private static final Map<String, Set<Integer>> TYPES = Map.of(TRANSACTIONS, Set.of(0), SHARES, Set.of(0, 1),
        GROUPS, Set.of(1, 2, 3, 5, 6, 7, 8, 10, 11, 12, 13, 14, 15, 16, 17, 19, 20, 21, 22, 23));

    /** A line for each batch: its topic and its bytes. */
    static List<String> lines() throws Exception {
        List<String> lines = new ArrayList<>();
        for (String topic : SERDES.keySet()) {
            for (RecordBatch batch : batches(topic)) {
                ByteBuffer bytes = ByteBuffer.allocate(batch.sizeInBytes());
                batch.writeTo(bytes);
                lines.add(topic + " " + HexFormat.of().formatHex(bytes.array()));
            }
        }
        return lines;
    }

    static void checkBytes() throws Exception {
        for (var topic : SERDES.entrySet()) {
            Set<Integer> types = new TreeSet<>();
            for (var record : records(topic.getKey())) {
                CoordinatorRecord read = read(record);
                types.add((int) read.key().apiKey());
                Scenario.expect(Arrays.equals(topic.getValue().serializeKey(read), record.key()), read);
                Scenario.expect(Arrays.equals(topic.getValue().serializeValue(read), record.value()), read);
            }
            Scenario.expect(types.equals(TYPES.get(topic.getKey())), topic.getKey() + " has the types " + types);
        }
    }

    static void checkMembers() throws Exception {
        Set<Boolean> seen = new TreeSet<>();
        for (var record : records(GROUPS)) {
            Object message = record.value() == null ? null : read(record).value().message();
            if (message instanceof ConsumerGroupMemberMetadataValue value) {
                boolean isClassic =
                    new ConsumerGroupMember.Builder("member").updateWith(value).build().useClassicProtocol();
                Scenario.expect(isClassic == value.clientId().startsWith("classic"), value);
                seen.add(isClassic);
            }
        }
        Scenario.expect(seen.size() == 2, "members of one protocol only");
    }

    static void checkFormatters() throws Exception {
        expectPrinted(GROUPS, new OffsetsMessageFormatter(), "\"offset\":3,\"leaderEpoch\":-1,\"metadata\":\"note\"");
        expectPrinted(GROUPS, new GroupMetadataMessageFormatter(), "\"clientId\":\"classic0\"");
        expectPrinted(GROUPS, new ShareGroupMessageFormatter(), "\"subscribedTopicNames\":[\"orders\"]");
        expectPrinted(TRANSACTIONS, new TransactionLogMessageFormatter(),
            "{\"topic\":\"orders\",\"partitionIds\":[0]}");
        expectPrinted(SHARES, new ShareGroupStateMessageFormatter(), "\"startOffset\":-1,\"createTimestamp\"");
    }

    static void checkCodecs() throws Exception {
        for (var codec : Map.of(GROUPS, "zstd", TRANSACTIONS, "none", SHARES, "gzip").entrySet()) {
            for (RecordBatch batch : batches(codec.getKey())) {
                Scenario.expect(batch.isControlBatch() || batch.compressionType().name.equals(codec.getValue()), batch);
            }
        }
    }

    private static void expectPrinted(String topic, MessageFormatter formatter, String part) throws Exception {
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        records(topic).forEach(record -> formatter.writeTo(record, new PrintStream(printed)));
        Scenario.expect(printed.toString().contains(part), "no " + part + " in " + printed);
    }

    private static CoordinatorRecord read(ConsumerRecord<byte[], byte[]> record) {
        ByteBuffer value = record.value() == null ? null : ByteBuffer.wrap(record.value());
        return SERDES.get(record.topic()).deserialize(ByteBuffer.wrap(record.key()), value);
    }

    private static List<ConsumerRecord<byte[], byte[]>> records(String topic) throws Exception {
        List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
        batches(topic).stream().filter(batch -> !batch.isControlBatch()).forEach(batch -> batch.forEach(record ->
            records.add(new ConsumerRecord<>(topic, 0, record.offset(), Utils.toArray(record.key()),
                Utils.toNullableArray(record.value())))));
        return records;
    }

    private static List<RecordBatch> batches(String topic) throws Exception {
        var partition = new FetchRequestData.FetchPartition().setPartitionMaxBytes(8 << 20);
        var fetch = new FetchRequestData()
            .setTopics(List.of(new FetchRequestData.FetchTopic().setTopic(topic).setPartitions(List.of(partition))));
        List<RecordBatch> batches = new ArrayList<>();
        try (Line line = new Line(Scenario.broker)) {
            var fetched = line.call(12, fetch, FetchResponseData.class).responses().get(0).partitions().get(0);
            ((MemoryRecords) fetched.records()).batches().forEach(batches::add);
        }
        Scenario.expect(!batches.isEmpty(), topic + " is empty");
        return batches;
    }
}
