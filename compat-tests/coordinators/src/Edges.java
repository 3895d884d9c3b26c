import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerPartitionAssignor;
import org.apache.kafka.clients.consumer.internals.ConsumerProtocol;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.message.AddPartitionsToTxnRequestData;
import org.apache.kafka.common.message.AddPartitionsToTxnResponseData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatRequestData;
import org.apache.kafka.common.message.ConsumerGroupHeartbeatResponseData;
import org.apache.kafka.common.message.DescribeGroupsRequestData;
import org.apache.kafka.common.message.DescribeGroupsResponseData;
import org.apache.kafka.common.message.DescribeTransactionsRequestData;
import org.apache.kafka.common.message.DescribeTransactionsResponseData;
import org.apache.kafka.common.message.InitProducerIdRequestData;
import org.apache.kafka.common.message.InitProducerIdResponseData;
import org.apache.kafka.common.message.JoinGroupRequestData;
import org.apache.kafka.common.message.JoinGroupResponseData;
import org.apache.kafka.common.message.SyncGroupRequestData;
import org.apache.kafka.common.message.SyncGroupResponseData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** What few applications do, and those cannot do without. */
final class Edges {
    /** A producer of the older protocol asks for the next epoch with its own, which an abort has raised. */
    static void recovery(boolean timesOut) throws Exception {
        String id = "recovers-" + timesOut;
        var init =
            new InitProducerIdRequestData().setTransactionalId(id).setTransactionTimeoutMs(timesOut ? 100 : 60_000);
        var describe = new DescribeTransactionsRequestData().setTransactionalIds(List.of(id));
        try (Line line = new Line(Scenario.broker)) {
            var first = line.until(4, init, InitProducerIdResponseData.class, answer -> answer.errorCode() == 0);
            var add = new AddPartitionsToTxnRequestData().setV3AndBelowTransactionalId(id)
                .setV3AndBelowProducerId(first.producerId()).setV3AndBelowProducerEpoch(first.producerEpoch());
            add.v3AndBelowTopics().add(
                new AddPartitionsToTxnRequestData.AddPartitionsToTxnTopic().setName("orders")
                    .setPartitions(List.of(1)));
            line.call(1, add, AddPartitionsToTxnResponseData.class);
            line.until(0, describe, DescribeTransactionsResponseData.class,
                answer -> answer.transactionStates().get(0).transactionState()
                    .equals(timesOut ? "CompleteAbort" : "Ongoing"));
            init.setProducerId(first.producerId()).setProducerEpoch(first.producerEpoch());
            var next = line.until(4, init, InitProducerIdResponseData.class,
                answer -> answer.errorCode() != Errors.CONCURRENT_TRANSACTIONS.code());
            Scenario.expect(next.errorCode() == 0 && next.producerEpoch() == first.producerEpoch() + 1, next);
            var state = line.call(0, describe, DescribeTransactionsResponseData.class).transactionStates().get(0);
            Scenario.expect(state.transactionState().equals("Empty"), state);
        }
    }

    static void expressions() throws Exception {
        String refusal = "SubscribedTopicRegex `%s` is not a valid regular expression: %s.";
        Map<String, String> reasons = Map.of("\\Qt.a\\E", "", "[\\w-.]+", "", "t{", "", "[a[]", "",
            "[\\w.-]{1,249}", "", "a**", "invalid nested repetition operator",
            "(?x)a", "invalid or unsupported Perl syntax");
        try (Line line = new Line(Scenario.broker)) {
            for (var pattern : reasons.entrySet()) {
                var join = new ConsumerGroupHeartbeatRequestData().setGroupId(pattern.getKey()).setMemberId("member")
                    .setRebalanceTimeoutMs(60_000).setTopicPartitions(List.of())
                    .setSubscribedTopicRegex(pattern.getKey());
                var answer = line.call(1, join, ConsumerGroupHeartbeatResponseData.class);
                Scenario.expect(pattern.getValue().isEmpty() ? answer.errorCode() == 0
                    : refusal.formatted(pattern.getKey(), pattern.getValue()).equals(answer.errorMessage()), answer);
            }
        }
    }

    /** Twelve members that subscribe to 1,500 topics each: their record fits a batch only if it is compressed. */
    static void largeGroup() throws Exception {
        var topics = IntStream.range(0, 1500)
            .mapToObj("company.department.application.events.of.one.kind.version-%06d"::formatted);
        byte[] subscription = Utils.toArray(
            ConsumerProtocol.serializeSubscription(new ConsumerPartitionAssignor.Subscription(topics.toList())));
        var join = new JoinGroupRequestData().setGroupId("large").setProtocolType("consumer")
            .setSessionTimeoutMs(60_000).setRebalanceTimeoutMs(60_000);
        join.protocols().add(new JoinGroupRequestData.JoinGroupRequestProtocol().setName("range")
            .setMetadata(subscription));
        List<Line> others = new ArrayList<>();
        try (Line leader = new Line(Scenario.broker)) {
            String id = leader.call(3, join, JoinGroupResponseData.class).memberId();
            while (others.size() < 11) {
                others.add(new Line(Scenario.broker));
                others.get(others.size() - 1).send(3, join);
            }
            var describe = new DescribeGroupsRequestData().setGroups(List.of("large"));
            leader.until(4, describe, DescribeGroupsResponseData.class,
                answer -> answer.groups().get(0).members().size() == 12);
            var joined = leader.call(3, join.setMemberId(id), JoinGroupResponseData.class);
            Scenario.expect(joined.members().size() == 12 && 12 * subscription.length > 1_048_588, joined.errorCode());
            var sync =
                new SyncGroupRequestData().setGroupId("large").setMemberId(id).setGenerationId(joined.generationId());
            var synced = leader.call(3, sync, SyncGroupResponseData.class);
            Scenario.expect(synced.errorCode() == 0, synced);
        }
        for (Line other : others) {
            other.close();
        }
    }

    static void largeBatch() throws Exception {
        try (Admin admin = Admin.create(Scenario.settings())) {
            var topic = new NewTopic("large", 1, (short) 1).configs(Map.of("max.message.bytes", "200000000"));
            admin.createTopics(List.of(topic)).all().get();
        }
        var settings = Scenario.settings("compression.type", "zstd", "max.request.size", "200000000",
            "buffer.memory", "200000000");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new ByteArraySerializer())) {
            byte[] value = new byte[150 << 20];
            Arrays.fill(value, (byte) 'x');
            producer.send(new ProducerRecord<>("large", value)).get();
        }
    }
}
