import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.Produced;

/** Two producers, a group and a Streams application, which work without a break from a start to the next stop. */
final class Clients {
    private static final int RECORDS_AT_ONCE = 10;
    /** Enough for a commit and an abort. */
    private static final int STEPS = 8;
    /** The producers leave the processors to the brokers. */
    private static final int PACE_MS = 100;

    private final Books books;
    private final Worker idempotent = new Worker("idempotent_producer");
    private final Worker transactional = new Worker("transactional_producer");
    private final Worker group = new Worker("group");
    private final Worker counter = new Worker("streams");
    private final List<Worker> all = List.of(idempotent, transactional, group, counter);

    Clients(Books books) {
        this.books = books;
    }

    void start(String file, String stateFolder) throws Exception {
        idempotent.start(() -> produce(file));
        transactional.start(() -> transact(file));
        group.start(() -> consume(file));
        counter.start(() -> count(file, stateFolder));
        for (Worker worker : all) {
            worker.await(1);
            System.out.println(worker.name + " " + worker.pauseMs());
        }
    }

    void work() throws Exception {
        for (Worker worker : all) {
            worker.await(STEPS);
        }
    }

    /** The consumers end first, so that they have records left to read on the next cluster. */
    void stop() throws Exception {
        Worker.stop(group, counter);
        idempotent.await(2);
        Worker.stop(idempotent, transactional);
    }

    void finish() throws Exception {
        Worker.stop(idempotent, transactional);
        Shop.until("the group has read all records", books::isAllRead);
        Shop.until("Streams has counted all records", books::isAllCounted);
        Worker.stop(group, counter);
    }

    private void produce(String file) throws Exception {
        try (var producer = new KafkaProducer<String, String>(Shop.settings(file, "compression.type", "lz4"))) {
            while (idempotent.runs()) {
                books.written.addAll(send(producer, Shop.INPUTS.subList(0, 1)));
                idempotent.step();
                Thread.sleep(PACE_MS);
            }
        }
    }

    /** Every transaction spans both topics, and every fourth is aborted once its records are stored. */
    private void transact(String file) throws Exception {
        try (var producer = new KafkaProducer<String, String>(Shop.settings(file, "transactional.id", "shop-teller"))) {
            producer.initTransactions();
            for (int number = 1; transactional.runs(); number++) {
                producer.beginTransaction();
                List<Books.Entry> entries = send(producer, Shop.INPUTS);
                if (number % 4 == 0) {
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    books.written.addAll(entries);
                }
                transactional.step();
                Thread.sleep(PACE_MS);
            }
        }
    }

    private List<Books.Entry> send(KafkaProducer<String, String> producer, List<String> topics) throws Exception {
        List<Map.Entry<String, Future<RecordMetadata>>> sent = new ArrayList<>();
        for (int count = 0; count < RECORDS_AT_ONCE; count++) {
            String value = books.newValue();
            var record = new ProducerRecord<>(topics.get(count % topics.size()), value, value);
            sent.add(Map.entry(value, producer.send(record)));
        }
        List<Books.Entry> entries = new ArrayList<>();
        for (var one : sent) {
            RecordMetadata at = one.getValue().get();
            entries.add(new Books.Entry(at.topic(), at.partition(), at.offset(), at.timestamp(), one.getKey()));
        }
        return entries;
    }

    private void consume(String file) throws Exception {
        var settings = Shop.settings(file, "group.id", "shop-billing", "isolation.level", "read_committed",
            "enable.auto.commit", "false", "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<String, String>(settings)) {
            consumer.subscribe(Shop.INPUTS);
            while (group.runs()) {
                var records = consumer.poll(Duration.ofMillis(100));
                if (!records.isEmpty()) {
                    records.forEach(record -> books.read.add(Books.Entry.of(record)));
                    consumer.commitSync();
                    group.step();
                }
            }
        }
    }

    /** Counts by customer, through a repartition topic and a store. Without a cache, each record gives one total. */
    private void count(String file, String stateFolder) throws Exception {
        var builder = new StreamsBuilder();
        builder.stream(Shop.INPUTS, Consumed.with(Serdes.String(), Serdes.String()))
            .groupBy((key, value) -> Books.customer(value), Grouped.with(Serdes.String(), Serdes.String()))
            .count().toStream()
            .peek((customer, total) -> {
                books.counted.put(customer, total);
                counter.step();
            })
            .mapValues(total -> total.toString()).to(Shop.TOTALS, Produced.with(Serdes.String(), Serdes.String()));
        var settings = Shop.settings(file, "application.id", "shop-counter", "state.dir", stateFolder,
            "processing.guarantee", "exactly_once_v2", "statestore.cache.max.bytes", "0", "commit.interval.ms", "500",
            "transaction.timeout.ms", "60000", "repartition.purge.interval.ms", "1000");
        settings.keySet().removeIf(key -> key.toString().endsWith("serializer"));
        var streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(failure -> {
            Shop.fail(failure);
            return null;
        });
        streams.start();
        counter.awaitStop();
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }
}
