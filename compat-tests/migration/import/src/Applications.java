import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;

/**
 * Clients that keep running while their broker is replaced. They log in with SCRAM, and need their ACLs.
 *
 * <p>Arguments: the plain address, the secured one, a folder, the types of groups, and "zookeeper" or "kraft" for the
 * first broker. Each line of the input is an order, whose answer ends with the line "done": "round" writes records and
 * checks that every group gets each of them once; "state" prints what must be the same on the next broker.
 */
public final class Applications {
    private static final int RECORDS = 300;
    private static final Duration POLL = Duration.ofMillis(100);
    private static final List<String> WRITTEN = new ArrayList<>();
    /** What each group has read and committed. */
    private static final Map<String, List<String>> READ = new HashMap<>();
    private static final List<KafkaConsumer<String, String>> MEMBERS = new ArrayList<>();
    private static String secured;
    private static KafkaProducer<String, String> idempotent;
    private static KafkaProducer<String, String> transactional;
    private static KafkaShareConsumer<String, String> sharing;
    private static List<String> inOpenTransaction = List.of();
    private static int next;

    private Applications() {
    }

    public static void main(String[] arguments) {
        try {
            run(arguments);
        } catch (Exception | AssertionError failure) {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }

    private static void run(String[] arguments) throws Exception {
        secured = arguments[1];
        List<String> types = List.of(arguments[3].split(","));
        boolean isKraft = arguments[4].equals("kraft");
        Administration.prepare(arguments[0], types.contains("share"), isKraft);
        idempotent = new KafkaProducer<>(settings("compression.type", "lz4"));
        transactional = new KafkaProducer<>(settings("transactional.id", "teller", "transaction.timeout.ms", "800000"));
        transactional.initTransactions();
        start(types, arguments[2]);
        var orders = new BufferedReader(new InputStreamReader(System.in));
        for (String order = orders.readLine(); order != null; order = orders.readLine()) {
            if (order.equals("round")) {
                round(types);
            } else {
                Administration.describe(arguments[0], isKraft);
            }
            System.out.println("done");
        }
    }

    private static Map<String, Object> settings(String... pairs) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", secured,
            "key.serializer", StringSerializer.class, "value.serializer", StringSerializer.class,
            "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class,
            "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "SCRAM-SHA-256", "sasl.jaas.config",
            "org.apache.kafka.common.security.scram.ScramLoginModule required username=alice password=secret;"));
        for (int at = 0; at < pairs.length; at += 2) {
            all.put(pairs[at], pairs[at + 1]);
        }
        return all;
    }

    private static KafkaConsumer<String, String> consumer(String group, String protocol, String topic) {
        var all = settings("group.id", group, "group.protocol", protocol, "enable.auto.commit", "false",
            "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        if (protocol.equals("classic")) {
            all.put("session.timeout.ms", "300000");
        }
        var consumer = new KafkaConsumer<String, String>(all);
        consumer.subscribe(List.of(topic));
        return consumer;
    }

    private static KafkaShareConsumer<String, String> shareConsumer(String group) {
        var consumer = new KafkaShareConsumer<String, String>(settings("group.id", group));
        consumer.subscribe(List.of("orders"));
        return consumer;
    }

    private static void start(List<String> types, String folder) {
        MEMBERS.add(consumer("classic", "classic", "orders"));
        MEMBERS.add(consumer("of-streams", "classic", "copies"));
        if (types.contains("consumer")) {
            MEMBERS.add(consumer("consumer", "consumer", "orders"));
        }
        sharing = types.contains("share") ? shareConsumer("share") : null;
        var builder = new StreamsBuilder();
        builder.stream("orders", Consumed.with(Serdes.String(), Serdes.String())).to("copies");
        var properties = new Properties();
        properties.putAll(settings("application.id", "streams", "state.dir", folder, "processing.guarantee",
            "exactly_once_v2", "group.protocol", types.contains("streams") ? "streams" : "classic"));
        properties.keySet().removeIf(key -> key.toString().endsWith("serializer"));
        new KafkaStreams(builder.build(), properties).start();
    }

    /** Commits the transaction that the last round left open, and leaves a new one open. */
    private static void round(List<String> types) throws Exception {
        if (!inOpenTransaction.isEmpty()) {
            WRITTEN.addAll(send(transactional));
            transactional.commitTransaction();
            WRITTEN.addAll(inOpenTransaction);
        }
        WRITTEN.addAll(send(idempotent));
        transactional.beginTransaction();
        send(transactional);
        transactional.abortTransaction();
        // Its producer id must be one that the log does not know.
        try (var fresh = new KafkaProducer<String, String>(settings("compression.type", "zstd"))) {
            WRITTEN.addAll(send(fresh));
        }
        for (var member : MEMBERS) {
            read(member.groupMetadata().groupId(), () -> committed(member));
        }
        // These groups have no member while the broker is replaced.
        for (String protocol : types.stream().filter(List.of("classic", "consumer")::contains).toList()) {
            try (var member = consumer("resting-" + protocol, protocol, "orders")) {
                read("resting-" + protocol, () -> committed(member));
            }
        }
        if (sharing != null) {
            read("share", () -> acknowledged(sharing));
            try (var member = shareConsumer("resting-share")) {
                read("resting-share", () -> acknowledged(member));
            }
        }
        transactional.beginTransaction();
        inOpenTransaction = send(transactional);
    }

    private static List<String> send(KafkaProducer<String, String> producer) throws Exception {
        List<String> values = new ArrayList<>();
        List<Exception> failures = new CopyOnWriteArrayList<>();
        while (values.size() < RECORDS) {
            String value = "order-" + next++;
            values.add(value);
            producer.send(new ProducerRecord<>("orders", value, value), (stored, failure) -> {
                if (failure != null) {
                    failures.add(failure);
                }
            });
        }
        producer.flush();
        if (!failures.isEmpty()) {
            throw failures.get(0);
        }
        return values;
    }

    private static ConsumerRecords<String, String> committed(KafkaConsumer<String, String> member) {
        var records = member.poll(POLL);
        if (!records.isEmpty()) {
            member.commitSync();
        }
        return records;
    }

    private static ConsumerRecords<String, String> acknowledged(KafkaShareConsumer<String, String> member) {
        var records = member.poll(POLL);
        member.commitSync().values().forEach(failure -> failure.ifPresent(why -> {
            throw why;
        }));
        return records;
    }

    private static void read(String group, Callable<ConsumerRecords<String, String>> poll) throws Exception {
        List<String> values = READ.computeIfAbsent(group, name -> new ArrayList<>());
        long deadline = System.currentTimeMillis() + 120_000;
        while (values.size() < WRITTEN.size() && System.currentTimeMillis() < deadline) {
            poll.call().forEach(record -> values.add(record.value()));
        }
        if (!values.stream().sorted().toList().equals(WRITTEN.stream().sorted().toList())) {
            throw new AssertionError("group " + group + " has read " + values.size() + " records, "
                + values.stream().distinct().count() + " different ones, and " + WRITTEN.size() + " were committed");
        }
    }
}
