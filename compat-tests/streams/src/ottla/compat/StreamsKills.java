package ottla.compat;

import static ottla.compat.Report.require;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.StreamsGroupDescription;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.processor.StateRestoreListener;

/**
 * Instances of a job are killed while it counts exactly once, and the coordinator assigns the tasks (KIP-1071). Whoever
 * has a standby of a task takes it over with its state.
 */
public final class StreamsKills {
    private static final String GROUP = "killed-job";
    private static final String FROM = "killed-lines";
    private static final String TO = "killed-counts";
    private static final int PARTITIONS = 4;
    private static final int LINES = 3000;

    private static Admin admin;

    private StreamsKills() {
    }

    public static void main(String[] arguments) {
        if (arguments.length == 2) {
            count(arguments[1]);
            return;
        }
        int kills = Integer.parseInt(arguments[0]);
        Report report = new Report();
        admin = Streams.connect();
        report.check("killed-instances", () -> kill(kills));
        admin.close();
        System.exit(report.exitCode());
    }

    private static void kill(int kills) throws Exception {
        Streams.create(FROM, PARTITIONS, Map.of());
        Streams.create(TO, PARTITIONS, Map.of("cleanup.policy", "compact"));
        ConfigResource group = new ConfigResource(ConfigResource.Type.GROUP, GROUP);
        ConfigEntry standby = new ConfigEntry("streams.num.standby.replicas", "1");
        admin.incrementalAlterConfigs(Map.of(group, List.of(new AlterConfigOp(standby, AlterConfigOp.OpType.SET))))
                .all().get(Clients.LIMIT_S, TimeUnit.SECONDS);
        Map<String, Long> expected = new TreeMap<>();
        List<Instance> instances = new ArrayList<>(List.of(new Instance(0), new Instance(1), new Instance(2)));
        try {
            int sent = send(0, expected);
            for (int kill = 0; kill < kills; kill++) {
                awaitStandbys(instances.size());
                long before = restored(instances);
                instances.remove(0).process.destroyForcibly().waitFor();
                sent = send(sent, expected);
                awaitStandbys(instances.size());
                long again = restored(instances) - before;
                long state = changelog();
                System.out.printf("# kill %d: %d of %d records of the state were restored%n", kill + 1, again, state);
                require(again < state / 2, "the tasks restored %d of %d records: no standby took over", again, state);
                instances.add(new Instance(kill + 3));
            }
            send(sent, expected);
            for (Instance instance : instances) {
                require(instance.process.isAlive(), "an instance ended by itself");
            }
        } finally {
            instances.forEach(instance -> instance.process.destroy());
        }
    }

    /** Sends lines and waits until every word is counted once. */
    private static int send(int from, Map<String, Long> expected) throws Exception {
        Streams.sendLines(FROM, from, from + LINES, expected);
        Streams.await(TO, "all words, each counted once", counts -> counts.equals(Streams.text(expected)));
        return from + LINES;
    }

    /** Waits until so many instances have all tasks, and others of them a standby of every task with a state. */
    private static void awaitStandbys(int size) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(3 * Clients.LIMIT_S);
        while (true) {
            StreamsGroupDescription found = admin.describeStreamsGroups(List.of(GROUP)).all()
                    .get(Clients.LIMIT_S, TimeUnit.SECONDS).get(GROUP);
            int standbys = found.members().stream().flatMap(member -> member.assignment().standbyTasks().stream())
                    .mapToInt(tasks -> tasks.partitions().size()).sum();
            if (found.groupState() == GroupState.STABLE && found.members().size() == size && standbys == PARTITIONS) {
                return;
            }
            require(System.nanoTime() < deadline, "%d instances with standbys: not reached, %s", size, found);
            Thread.sleep(200);
        }
    }

    private static long restored(List<Instance> instances) {
        return instances.stream().mapToLong(instance -> instance.restored.get()).sum();
    }

    private static long changelog() {
        List<TopicPartition> places = Clients.places(GROUP + "-store-changelog", PARTITIONS);
        try (var consumer = Clients.consumer(null, null)) {
            return consumer.endOffsets(places).values().stream().mapToLong(Long::longValue).sum();
        }
    }

    /** A process that runs the job, and how many records its active tasks have restored. */
    private static final class Instance {
        final Process process;
        final AtomicLong restored = new AtomicLong();

        Instance(int number) throws IOException {
            // A killed JVM leaves its copy of RocksDB's library in the temporary directory.
            process = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-Xmx128m",
                    "-Djava.io.tmpdir=" + System.getenv("OTTLA_WORK"),
                    "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"), StreamsKills.class.getName(),
                    "instance", "killed-" + number).redirectErrorStream(true).start();
            Thread reader = new Thread(this::read);
            reader.setDaemon(true);
            reader.start();
        }

        private void read() {
            try (BufferedReader out = new BufferedReader(new InputStreamReader(process.getInputStream()))) {
                for (String line = out.readLine(); line != null; line = out.readLine()) {
                    if (line.startsWith("restored ")) {
                        restored.addAndGet(Long.parseLong(line.substring("restored ".length())));
                    } else {
                        System.out.println(line);
                    }
                }
            } catch (IOException ended) {
                // The process was killed.
            }
        }
    }

    /** What an instance does. */
    private static void count(String name) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", Clients.BOOTSTRAP);
        settings.put("application.id", GROUP);
        settings.put("group.protocol", "streams");
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("state.dir", Path.of(System.getenv("OTTLA_WORK"), "state-" + name).toString());
        settings.put("commit.interval.ms", 100);
        settings.put("transaction.timeout.ms", 10000);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("auto.offset.reset", "earliest");
        settings.put("reconnect.backoff.max.ms", 500);
        KafkaStreams job = new KafkaStreams(Streams.counting(FROM, TO), settings);
        job.setGlobalStateRestoreListener(new StateRestoreListener() {
            @Override
            public void onRestoreStart(TopicPartition changelog, String store, long from, long end) {
                // The end tells how many it were.
            }

            @Override
            public void onBatchRestored(TopicPartition changelog, String store, long end, long count) {
                // The end tells how many it were.
            }

            @Override
            public void onRestoreEnd(TopicPartition changelog, String store, long count) {
                System.out.println("restored " + count);
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(job::close));
        job.start();
    }
}
