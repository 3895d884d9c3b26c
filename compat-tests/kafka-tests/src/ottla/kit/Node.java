package ottla.kit;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.io.Writer;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.nio.channels.ServerSocketChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.Collections;
import java.util.Deque;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import kafka.server.KafkaConfig;
import kafka.server.SharedServer;
import org.apache.kafka.common.Endpoint;

/** One Ottla process, a broker, a controller or both, where Kafka would have a {@link SharedServer}. */
final class Node {
    /** Ports are taken in turn, since one that was chosen stays free until its node starts. */
    private static final AtomicInteger NEXT_PORT = new AtomicInteger(ThreadLocalRandom.current().nextInt(10000));
    private static final long START_LIMIT_S = 60;
    private static final long UNLISTED_LIMIT_S = 2;
    private static final Map<SharedServer, Node> ALL = Collections.synchronizedMap(new IdentityHashMap<>());
    private static volatile String panic;

    final SharedServer shared;
    final KafkaConfig config;
    final Ask ask = new Ask(this);
    private final Set<String> up = new TreeSet<>();
    private final Deque<String> tail = new ArrayDeque<>();
    private Map<String, Integer> ports = Map.of();
    private final Logins given = new Logins();
    /** All tests of a class share it. */
    private final boolean ofClass = !Main.isTesting();
    private boolean started;
    private volatile boolean serving;
    private Process process;
    private Thread reader;

    static {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> endAll(true)));
    }

    private Node(SharedServer shared) {
        this.shared = shared;
        this.config = shared.brokerConfig();
    }

    static Node of(SharedServer shared) {
        return ALL.computeIfAbsent(shared, Node::new);
    }

    /** The nodes of the same cluster that run. */
    Collection<Node> cluster() {
        synchronized (ALL) {
            return ALL.values().stream()
                .filter(node -> node.process != null && node.shared.clusterId().equals(shared.clusterId())).toList();
        }
    }

    /**
     * Ends what a test left behind, and after the last test also what its class did. Returns the first panic that a node
     * logged meanwhile, or null.
     */
    static String endAll(boolean ofClassToo) {
        List<Node> left;
        synchronized (ALL) {
            left = ALL.values().stream().filter(node -> ofClassToo || !node.ofClass).toList();
            ALL.values().removeAll(left);
        }
        left.forEach(node -> {
            node.end(true);
            node.given.close();
        });
        if (ofClassToo) {
            Format.forgetAll();
        }
        String found = panic;
        panic = null;
        return found;
    }

    boolean is(String role) {
        return up.contains(role) && process != null && process.isAlive();
    }

    int port(String listener) {
        return ports.getOrDefault(listener.toUpperCase(), 0);
    }

    /** Starts this role; the first start of a node with both roles is that of both. */
    synchronized void start(String role) {
        if (is(role)) {
            return;
        }
        end(false);
        if (started) {
            up.add(role);
        } else {
            up.addAll(config.getList("process.roles"));
        }
        started = true;
        try {
            launch();
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException(interrupted);
        }
    }

    /** Stops this role; a node with another one goes on with that. */
    synchronized void stop(String role) {
        boolean ran = is(role);
        up.remove(role);
        if (up.isEmpty()) {
            end(Rewrite.closing);
        } else if (ran && !Rewrite.closing) {
            String left = up.iterator().next();
            up.clear();
            start(left);
        }
        if (ran && role.equals("broker") && !Rewrite.closing) {
            awaitUnlisted();
        }
    }

    /**
     * Waits until the other brokers omit this one from Metadata. Ottla exits before they have applied its fencing, and
     * tests assume that a shutdown takes longer than that. The wait is limited, since no controller may be active.
     */
    private void awaitUnlisted() {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(UNLISTED_LIMIT_S);
        for (Node other : cluster()) {
            while (other.is("broker") && other.ask.lists(config.nodeId()) && System.nanoTime() - deadline < 0) {
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(10));
            }
        }
    }

    /** Chooses the port of every listener, as Kafka's socket server would. */
    void bind() {
        // As in Kafka, a stopped broker still reports its ports while the node runs as a controller.
        Map<String, Integer> found = new TreeMap<>(ports);
        given.close();
        try {
            for (Endpoint endpoint : Settings.endpoints(config, up.isEmpty() ? Set.of("controller") : up)) {
                InetSocketAddress wanted = new InetSocketAddress(InetAddress.getLoopbackAddress(), endpoint.port());
                try (ServerSocketChannel socket =
                    shared.socketFactory().openServerSocket(endpoint.listener(), wanted, -1, -1)) {
                    found.put(endpoint.listener().toUpperCase(), ((InetSocketAddress) socket.getLocalAddress()).getPort());
                }
            }
            for (Endpoint endpoint : Settings.endpoints(config, up)) {
                if (Logins.given(config, endpoint)) {
                    String listener = endpoint.listener().toUpperCase();
                    try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
                        found.put("INNER " + listener, socket.getLocalPort());
                    }
                    given.open(found.get(listener), found.get("INNER " + listener),
                        Logins.user(config, endpoint.listener()));
                }
            }
            for (String own : List.of(Settings.OURS, "METRICS")) {
                found.put(own, freePort());
            }
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
        ports = found;
    }

    /** A port below those that the system gives to outgoing connections, one of which could take it before the node. */
    private static int freePort() {
        while (true) {
            int port = 20000 + NEXT_PORT.getAndIncrement() % 10000;
            try (ServerSocket socket = new ServerSocket(port, 1, InetAddress.getLoopbackAddress())) {
                return socket.getLocalPort();
            } catch (IOException taken) {
                // The next one, then.
            }
        }
    }

    private void launch() throws IOException, InterruptedException {
        bind();
        if (up.contains("controller")) {
            Controller.bound(this);
        }
        Path work = Main.work();
        Path settings = Files.createTempFile(work, "node-" + config.nodeId() + "-", ".properties");
        try (Writer out = Files.newBufferedWriter(settings)) {
            Settings.of(config, up, ports, voters()).store(out, null);
        }
        String program = System.getenv("OTTLA_BIN");
        if (up.contains("controller")) {
            Format.run(program, settings, config.metadataLogDir(),
                up.contains("broker") ? config.logDirs() : List.of(config.metadataLogDir()));
        }
        ProcessBuilder builder = new ProcessBuilder(program, "--config", settings.toString()).redirectErrorStream(true);
        builder.environment().keySet().removeIf(name -> name.startsWith("KAFKA_"));
        builder.environment().put("CLUSTER_ID", shared.clusterId());
        String logins = System.getProperty("java.security.auth.login.config");
        if (logins != null && Files.exists(Path.of(logins))) {
            builder.environment().put("KAFKA_OPTS", "-Djava.security.auth.login.config=" + logins);
        }
        CountDownLatch ready = new CountDownLatch(1);
        serving = false;
        process = builder.start();
        // Kafka's tests look for threads that are left over, except for those with such a name.
        reader = new Thread(() -> read(settings, ready), "executor-node-" + config.nodeId());
        reader.start();
        boolean told = ready.await(START_LIMIT_S, TimeUnit.SECONDS);
        if (!told || !serving) {
            end(true);
            throw new IllegalStateException("node " + config.nodeId() + " did not start: " + last());
        }
    }

    private String voters() throws InterruptedException {
        try {
            return shared.controllerQuorumVotersFuture().get(START_LIMIT_S, TimeUnit.SECONDS).entrySet().stream()
                .map(voter -> voter.getKey() + "@localhost:" + voter.getValue().getPort())
                .collect(Collectors.joining(","));
        } catch (java.util.concurrent.ExecutionException | java.util.concurrent.TimeoutException failure) {
            throw new IllegalStateException(failure);
        }
    }

    private void read(Path settings, CountDownLatch ready) {
        Path log = Path.of(settings.toString().replace(".properties", ".log"));
        try (BufferedReader lines = new BufferedReader(new InputStreamReader(process.getInputStream()));
            Writer out = Files.newBufferedWriter(log)) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                out.write(line + "\n");
                out.flush();
                synchronized (tail) {
                    tail.add(line);
                    if (tail.size() > 5) {
                        tail.remove();
                    }
                }
                if (line.contains("panicked at")) {
                    panic = line;
                }
                if (line.contains("Kafka Server started")) {
                    serving = true;
                    ready.countDown();
                }
            }
        } catch (IOException ended) {
            // The process is gone, and its output with it.
        } finally {
            ready.countDown();
        }
    }

    private String last() {
        synchronized (tail) {
            return String.join(" / ", tail);
        }
    }

    private synchronized void end(boolean atOnce) {
        ask.close();
        if (process == null) {
            return;
        }
        try {
            if (atOnce) {
                process.destroyForcibly();
            } else {
                // Process.destroy would also close the output, and lose what the shutdown logs.
                process.toHandle().destroy();
            }
            if (!process.waitFor(START_LIMIT_S, TimeUnit.SECONDS)) {
                process.destroyForcibly().waitFor();
                throw new IllegalStateException("node " + config.nodeId() + " did not stop: " + last());
            }
            reader.join();
        } catch (InterruptedException interrupted) {
            process.destroyForcibly();
            Thread.currentThread().interrupt();
        } finally {
            process = null;
        }
    }
}
