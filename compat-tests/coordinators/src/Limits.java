import java.util.HashMap;
import java.util.Map;
import java.util.TreeSet;
import kafka.server.KafkaConfig;

/** Prints whether Kafka starts with a setting of groups at each value where that changes, and with some pairs. */
public final class Limits {
    private static final Map<String, String> NODE = Map.of("process.roles", "broker", "node.id", "1",
        "controller.listener.names", "CONTROLLER", "controller.quorum.bootstrap.servers", "localhost:9093");
    private static final int MOST = 10_000_000;

    public static void main(String[] arguments) {
        for (var key : new TreeSet<>(KafkaConfig.configDef().names())) {
            var definition = KafkaConfig.configDef().configKeys().get(key);
            boolean isOfGroups = key.matches("group\\.(consumer|share|streams)\\..*|.*\\.compression\\.codec");
            if (isOfGroups && !definition.internalConfig && definition.defaultValue instanceof Integer usual) {
                printEdge(key, usual, -1);
                printEdge(key, usual, MOST);
            }
        }
        for (String type : new String[] {"consumer", "share", "streams"}) {
            for (int heartbeatMs : new int[] {44_999, 45_000}) {
                print("group.%s.max.heartbeat.interval.ms=50000 group.%<s.heartbeat.interval.ms=%d"
                    .formatted(type, heartbeatMs));
            }
        }
        print("group.min.session.timeout.ms=9000 group.max.session.timeout.ms=1");
        print("group.share.assignors=simple,org.apache.kafka.coordinator.group.assignor.RangeAssignor");
    }

    /** Prints the last value on the way from a good one to another with which Kafka starts, and the next. */
    private static void printEdge(String key, int good, int bad) {
        if (starts(key + "=" + bad)) {
            print(key + "=" + bad);
            return;
        }
        while (Math.abs((long) good - bad) > 1) {
            int middle = (int) (((long) good + bad) / 2);
            if (starts(key + "=" + middle)) {
                good = middle;
            } else {
                bad = middle;
            }
        }
        print(key + "=" + good);
        print(key + "=" + bad);
    }

    private static void print(String settings) {
        System.out.println((starts(settings) ? "starts " : "refuses ") + settings);
    }

    private static boolean starts(String settings) {
        Map<String, String> all = new HashMap<>(NODE);
        for (String setting : settings.split(" ")) {
            all.put(setting.split("=")[0], setting.split("=")[1]);
        }
        try {
            new KafkaConfig(all, false);
            return true;
        } catch (RuntimeException refused) {
            return false;
        }
    }
}
