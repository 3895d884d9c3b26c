import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Callable;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The applications that move from one cluster to the next, all in one JVM.
 *
 * <p>Each line of the input is an order, whose answer ends with the line "done". FILE has client properties.
 * <pre>
 * prepare FILE       creates the topics, quotas and ACLs
 * describe FILE      prints what must be the same on the next cluster
 * start FILE FOLDER  starts the clients, with that state directory, and prints how long each has paused
 * work               waits until each client has done more
 * stop               closes the clients
 * audit FILE         lets the consumers catch up, closes the clients, and checks all that they have done
 * </pre>
 */
public final class Shop {
    static final List<String> INPUTS = List.of("orders", "payments");
    static final String TOTALS = "totals";
    private static final long LIMIT_NS = 120_000_000_000L;

    private Shop() {
    }

    public static void main(String[] arguments) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> fail(failure));
        var books = new Books();
        var clients = new Clients(books);
        var orders = new BufferedReader(new InputStreamReader(System.in));
        for (String order = orders.readLine(); order != null; order = orders.readLine()) {
            try {
                obey(order.split("\t"), clients, books);
            } catch (Exception failure) {
                fail(failure);
            }
            System.out.println("done");
        }
        Runtime.getRuntime().halt(0);
    }

    /** No client may meet an error, on whichever thread. */
    static void fail(Throwable failure) {
        failure.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    static void until(String what, Callable<Boolean> holds) throws Exception {
        long began = System.nanoTime();
        while (!holds.call()) {
            if (System.nanoTime() - began > LIMIT_NS) {
                throw new AssertionError("waited in vain until " + what);
            }
            Thread.sleep(10);
        }
    }

    /** The properties of a file, with further keys and values. */
    static Properties settings(String file, String... more) throws IOException {
        var settings = new Properties();
        try (var reader = Files.newBufferedReader(Path.of(file))) {
            settings.load(reader);
        }
        for (String part : List.of("key", "value")) {
            settings.put(part + ".serializer", StringSerializer.class);
            settings.put(part + ".deserializer", StringDeserializer.class);
        }
        for (int index = 0; index < more.length; index += 2) {
            settings.put(more[index], more[index + 1]);
        }
        return settings;
    }

    private static void obey(String[] words, Clients clients, Books books) throws Exception {
        switch (words[0]) {
            case "prepare" -> Administration.prepare(settings(words[1]));
            case "describe" -> Administration.describe(settings(words[1]));
            case "start" -> clients.start(words[1], words[2]);
            case "work" -> clients.work();
            case "stop" -> clients.stop();
            case "audit" -> {
                clients.finish();
                books.audit(words[1]);
            }
            default -> throw new IllegalArgumentException("no such order: " + words[0]);
        }
    }
}
