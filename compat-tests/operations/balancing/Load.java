// The load of the Java client: two producers and a member of a group. traffic.py says what a load prints.
//   java Load.java BOOTSTRAP PROPERTIES_FILE TOPIC:PARTITIONS...
// Each client has its defaults, but for the settings that make it what it is.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.Reader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Load {
    private static final int PAUSE_MS = 20;
    private static final int TRANSACTION_RECORDS = 5;

    private final Properties connection = new Properties();
    private final List<TopicPartition> places = new ArrayList<>();
    private final CountDownLatch stopping = new CountDownLatch(1);
    private volatile boolean isClosing;

    private interface Work {
        void run() throws Exception;
    }

    private Load(String[] arguments) throws Exception {
        connection.put("bootstrap.servers", arguments[0]);
        try (Reader file = Files.newBufferedReader(Path.of(arguments[1]))) {
            connection.load(file);
        }
        for (String topic : List.of(arguments).subList(2, arguments.length)) {
            String[] parts = topic.split(":");
            for (int index = 0; index < Integer.parseInt(parts[1]); index++) {
                places.add(new TopicPartition(parts[0], index));
            }
        }
        // By partition first, so that one transaction spans several topics.
        places.sort(Comparator.comparingInt(TopicPartition::partition));
    }

    public static void main(String[] arguments) throws Exception {
        Load load = new Load(arguments);
        List<Thread> producers = List.of(spawn(load::produce), spawn(load::transact));
        Thread consumer = spawn(load::consume);
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        orders.readLine();
        load.stopping.countDown();
        for (Thread producer : producers) {
            producer.join();
        }
        System.out.println("stopped");
        orders.readLine();
        load.isClosing = true;
        consumer.join();
    }

    /** Sends to one partition after the other. By default the producer is idempotent, with acks=all. */
    private void produce() throws InterruptedException {
        try (KafkaProducer<String, String> producer = producer(Map.of())) {
            for (int number = 0; !stopping.await(PAUSE_MS, TimeUnit.MILLISECONDS); number++) {
                ProducerRecord<String, String> record = record("java-default", number);
                producer.send(record, (written, error) -> {
                    System.out.println(error == null ? acked(record) : "error java-default: " + error);
                });
            }
        }
    }

    /** Aborts every third transaction, when its records are in the logs. */
    private void transact() throws Exception {
        String source = "java-transactional";
        try (KafkaProducer<String, String> producer = producer(Map.of("transactional.id", source))) {
            producer.initTransactions();
            for (int turn = 0; !stopping.await(PAUSE_MS * TRANSACTION_RECORDS, TimeUnit.MILLISECONDS); turn++) {
                List<ProducerRecord<String, String>> sent = new ArrayList<>();
                producer.beginTransaction();
                for (int at = 0; at < TRANSACTION_RECORDS; at++) {
                    sent.add(record(source, turn * TRANSACTION_RECORDS + at));
                    producer.send(sent.get(at), (written, error) -> {
                        if (error != null) {
                            System.out.println("error " + source + ": " + error);
                        }
                    });
                }
                if (turn % 3 == 1) {
                    producer.flush();
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    sent.forEach(record -> System.out.println(acked(record)));
                }
            }
        }
    }

    /** Reads committed records, and commits its offsets whenever it has read some. */
    private void consume() {
        Properties settings = settings(
                Map.of("group.id", "java", "auto.offset.reset", "earliest", "isolation.level", "read_committed"));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(places.stream().map(TopicPartition::topic).distinct().toList());
            while (!isClosing) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(200));
                records.forEach(read -> {
                    System.out.println("read " + read.topic() + " " + read.partition() + " " + read.value());
                });
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        }
    }

    private KafkaProducer<String, String> producer(Map<String, String> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    private Properties settings(Map<String, String> own) {
        Properties settings = new Properties();
        settings.putAll(connection);
        settings.putAll(own);
        return settings;
    }

    private ProducerRecord<String, String> record(String source, int number) {
        TopicPartition place = places.get(number % places.size());
        return new ProducerRecord<>(place.topic(), place.partition(), null, source + " " + number);
    }

    private static String acked(ProducerRecord<String, String> record) {
        return "acked " + record.topic() + " " + record.partition() + " " + record.value();
    }

    /** Starts a thread whose failure is an error of the load. */
    private static Thread spawn(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (Exception failure) {
                failure.printStackTrace();
                System.out.println("error " + failure + ", caused by " + failure.getCause());
            }
        });
        thread.start();
        return thread;
    }
}
