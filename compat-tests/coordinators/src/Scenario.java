import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.StreamsGroupHeartbeatRequestData;
import org.apache.kafka.common.message.StreamsGroupHeartbeatResponseData;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Makes a broker write every type of record that its coordinators have, and runs the checks. */
public final class Scenario {
    static String broker;
    private static boolean hasFailed;
    /** They stay members to the end. */
    private static final List<KafkaConsumer<String, String>> CONSUMERS = new ArrayList<>();
    private static final TopicPartition FIRST = new TopicPartition("orders", 0);

    interface Check {
        void run() throws Exception;
    }

    /** The arguments are the broker, and a file for the batches of the internal topics. */
    public static void main(String[] arguments) {
        broker = arguments[0];
        check("clients_of_every_kind", () -> {
            transactions();
            consumers();
            shareConsumer();
            streamsMember();
            Files.write(Path.of(arguments[1]), InternalTopics.lines());
        });
        check("kafka_reads_and_writes_the_same_bytes", InternalTopics::checkBytes);
        check("kafka_knows_the_protocol_of_each_member", InternalTopics::checkMembers);
        check("kafkas_formatters_print_the_records", InternalTopics::checkFormatters);
        check("batches_have_the_codec_of_the_settings", InternalTopics::checkCodecs);
        check("producer_recovers_from_a_timeout", () -> Edges.recovery(true));
        check("producer_recovers_from_an_open_transaction", () -> Edges.recovery(false));
        check("expressions_of_re2j", Edges::expressions);
        check("group_larger_than_a_batch", Edges::largeGroup);
        check("batch_of_150_mib", Edges::largeBatch);
        System.exit(hasFailed ? 1 : 0);
    }

    private static void check(String name, Check check) {
        try {
            check.run();
            System.out.println("check " + name + " ok");
        } catch (Exception | AssertionError failure) {
            hasFailed = true;
            failure.printStackTrace();
            System.out.println("check " + name + " failed " + failure.toString().replace('\n', ' '));
        }
    }

    static void expect(boolean holds, Object otherwise) {
        if (!holds) {
            throw new AssertionError(otherwise);
        }
    }

    static Map<String, Object> settings(String... pairs) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", broker,
            "key.serializer", StringSerializer.class, "value.serializer", StringSerializer.class,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
        for (int at = 0; at < pairs.length; at += 2) {
            all.put(pairs[at], pairs[at + 1]);
        }
        return all;
    }

    /** Polls all consumers until something holds. */
    private static void until(String what, Callable<Boolean> holds) throws Exception {
        long deadline = System.currentTimeMillis() + 60_000;
        while (!holds.call()) {
            expect(System.currentTimeMillis() < deadline, "no " + what);
            CONSUMERS.forEach(consumer -> consumer.poll(Duration.ofMillis(20)));
        }
    }

    @SuppressWarnings("removal")
    private static void transactions() throws Exception {
        try (Admin admin = Admin.create(settings())) {
            admin.createTopics(List.of(new NewTopic("orders", 2, (short) 1))).all().get();
            var earliest =
                new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            var group = new ConfigResource(ConfigResource.Type.GROUP, "share");
            admin.incrementalAlterConfigs(Map.of(group, List.of(earliest))).all().get();
        }
        try (var producer = new KafkaProducer<String, String>(settings("transactional.id", "teller"))) {
            producer.initTransactions();
            for (int offset : new int[] {1, 2}) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("orders", 0, "key", "value")).get();
                producer.sendOffsetsToTransaction(Map.of(FIRST, new OffsetAndMetadata(offset)),
                    new ConsumerGroupMetadata("teller"));
                if (offset == 1) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
            }
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", 0, "key", "value")).get();
            producer.commitTransaction();
        }
    }

    /** A member whose client id begins with its protocol. */
    private static KafkaConsumer<String, String> consumer(String group, String protocol, String... more) {
        var all = settings(more);
        all.putAll(Map.of("group.id", group, "group.protocol", protocol, "client.id", protocol + CONSUMERS.size(),
            "enable.auto.commit", "false"));
        var consumer = new KafkaConsumer<String, String>(all);
        CONSUMERS.add(consumer);
        return consumer;
    }

    private static void consumers() throws Exception {
        var classic = consumer("classic", "classic");
        classic.subscribe(List.of("orders"));
        consumer("consumer", "consumer", "group.instance.id", "static").subscribe(List.of("orders"));
        var matching = consumer("consumer", "consumer");
        matching.subscribe(new SubscriptionPattern("ord.*"));
        consumer("mixed", "consumer").subscribe(List.of("orders"));
        consumer("mixed", "classic", "heartbeat.interval.ms", "200").subscribe(List.of("orders"));
        var leaving = consumer("left", "consumer");
        leaving.subscribe(List.of("orders"));
        until("assignments", () -> CONSUMERS.stream().map(each -> each.assignment().size()).toList()
            .equals(List.of(2, 1, 1, 1, 1, 2)));
        classic.commitSync(Map.of(FIRST, new OffsetAndMetadata(3, "note")));
        leaving.commitSync(Map.of(FIRST, new OffsetAndMetadata(4)));
        CONSUMERS.remove(leaving);
        leaving.close();
    }

    private static void shareConsumer() throws Exception {
        var consumer = new KafkaShareConsumer<String, String>(settings("group.id", "share"));
        consumer.subscribe(List.of("orders"));
        until("shared records", () -> !consumer.poll(Duration.ofMillis(100)).isEmpty());
        consumer.commitSync();
    }

    private static void streamsMember() throws Exception {
        var part =
            new StreamsGroupHeartbeatRequestData.Subtopology().setSubtopologyId("0").setSourceTopics(List.of("orders"));
        var join = new StreamsGroupHeartbeatRequestData().setGroupId("streams").setMemberId("member")
            .setProcessId("process")
            .setRebalanceTimeoutMs(60_000).setActiveTasks(List.of()).setStandbyTasks(List.of())
            .setWarmupTasks(List.of())
            .setUserEndpoint(new StreamsGroupHeartbeatRequestData.Endpoint().setHost("host").setPort(9))
            .setTopology(new StreamsGroupHeartbeatRequestData.Topology().setSubtopologies(List.of(part)));
        try (Line line = new Line(broker)) {
            line.until(0, join, StreamsGroupHeartbeatResponseData.class,
                answer -> answer.activeTasks() != null && !answer.activeTasks().isEmpty());
        }
    }
}
