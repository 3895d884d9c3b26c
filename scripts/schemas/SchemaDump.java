// Prints the shape of every request and response that the Kafka on the class path speaks, as src/wire/schemas.txt holds it.
//
// Rerun it for each new baseline, from the root of the repository:
//
//   java -cp "$(compat-tests/kafka/install)/libs/*" scripts/schemas/SchemaDump.java > src/wire/schemas.txt
//
// With that file as its argument and Kafka 3.9 on the class path, it prints the versions that Kafka 4 has dropped:
//
//   java -cp "$(KAFKA_VERSION=3.9.1 compat-tests/kafka/install)/libs/*" scripts/schemas/SchemaDump.java \
//     src/wire/schemas.txt > src/wire/dropped.txt
//
// It reads the classes that Kafka's build generates from its message definitions: ApiMessageType gives each API's key, name,
// versions and header versions, and the Schema objects give the fields in the order they have on the wire.

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.CompactArrayOf;
import org.apache.kafka.common.protocol.types.Field;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;

public final class SchemaDump {
    // The names that Kafka's types give themselves, and the shorter ones of the table.
    private static final Map<String, String> NAMES = Map.ofEntries(
        Map.entry("BOOLEAN", "bool"), Map.entry("INT8", "i8"), Map.entry("INT16", "i16"), Map.entry("UINT16", "u16"),
        Map.entry("INT32", "i32"), Map.entry("UINT32", "u32"), Map.entry("INT64", "i64"), Map.entry("FLOAT64", "f64"),
        Map.entry("UUID", "uuid"),
        Map.entry("STRING", "str"), Map.entry("NULLABLE_STRING", "str?"),
        Map.entry("COMPACT_STRING", "~str"), Map.entry("COMPACT_NULLABLE_STRING", "~str?"),
        Map.entry("BYTES", "bytes"), Map.entry("NULLABLE_BYTES", "bytes?"),
        Map.entry("COMPACT_BYTES", "~bytes"), Map.entry("COMPACT_NULLABLE_BYTES", "~bytes?"),
        Map.entry("RECORDS", "records"), Map.entry("NULLABLE_RECORDS", "records?"),
        Map.entry("COMPACT_RECORDS", "~records"), Map.entry("COMPACT_NULLABLE_RECORDS", "~records?"));

    public static void main(String[] args) throws IOException {
        if (args.length > 0) {
            printDropped(Files.readAllLines(Path.of(args[0])));
            return;
        }
        System.out.println("# The shape of every Kafka request and response: facts of the protocol, read from the classes of Apache Kafka "
            + release());
        System.out.println("# by scripts/schemas/SchemaDump.java. Do not edit by hand; rerun that program.");
        System.out.println("#");
        System.out.println("# line   key name request|response versions header-version fields");
        System.out.println("# field  name:type, or {tag=name:type ...} where tagged fields may follow");
        System.out.println("# type   bool i8 i16 u16 i32 u32 i64 f64 uuid str bytes records, [element], (fields)");
        System.out.println("#        ~ before a type: compact length; ? after a type: may be null");
        for (ApiMessageType api : ApiMessageType.values()) {
            print(api, api.highestSupportedVersion(true));
        }
    }

    // The versions below those of a newer table, of the APIs that brokers serve and that carry no records.
    private static void printDropped(List<String> newer) throws IOException {
        System.out.println("# The versions that Apache Kafka " + release() + " serves and Kafka 4 has dropped, without Produce and Fetch,");
        System.out.println("# in the notation of schemas.txt. Do not edit by hand; rerun scripts/schemas/SchemaDump.java.");
        for (ApiMessageType api : ApiMessageType.values()) {
            boolean hasRecords = api == ApiMessageType.PRODUCE || api == ApiMessageType.FETCH;
            if (!hasRecords && api.listeners().contains(ApiMessageType.ListenerType.BROKER)) {
                newer.stream().filter(line -> line.startsWith(api.apiKey() + " ")).findFirst()
                    .map(line -> Math.min(Integer.parseInt(line.split("[ -]")[3]) - 1, api.highestSupportedVersion(false)))
                    .ifPresent(last -> print(api, last));
            }
        }
    }

    private static void print(ApiMessageType api, int last) {
        print(api, "request", api.requestSchemas(), last);
        print(api, "response", api.responseSchemas(), last);
    }

    private static String release() throws IOException {
        Properties properties = new Properties();
        try (InputStream file = ApiMessageType.class.getResourceAsStream("/kafka/kafka-version.properties")) {
            properties.load(file);
        }
        return properties.getProperty("version");
    }

    // One line per run of versions with the same header version and the same fields.
    private static void print(ApiMessageType api, String kind, Schema[] schemas, int last) {
        short from = api.lowestSupportedVersion();
        for (short version = from; version <= last; version++) {
            String shape = line(api, kind, schemas, version);
            boolean runEnds = version == last || !line(api, kind, schemas, (short) (version + 1)).equals(shape);
            if (runEnds) {
                System.out.printf("%d %s %s %d-%d %s%n", api.apiKey(), api.name, kind, from, version, shape);
                from = (short) (version + 1);
            }
        }
    }

    private static String line(ApiMessageType api, String kind, Schema[] schemas, short version) {
        short header = kind.equals("request") ? api.requestHeaderVersion(version) : api.responseHeaderVersion(version);
        return (header + " " + fields(schemas[version])).stripTrailing();
    }

    private static String fields(Schema schema) {
        List<String> parts = new ArrayList<>();
        for (BoundField bound : schema.fields()) {
            Field field = bound.def;
            if (field.type instanceof TaggedFields) {
                parts.add(tagged((TaggedFields) field.type));
            } else {
                parts.add(field.name + ":" + type(field.type));
            }
        }
        return String.join(" ", parts);
    }

    private static String tagged(TaggedFields type) {
        List<String> parts = new ArrayList<>();
        for (Map.Entry<Integer, Field> entry : new TreeMap<>(tags(type)).entrySet()) {
            parts.add(entry.getKey() + "=" + entry.getValue().name + ":" + type(entry.getValue().type));
        }
        return "{" + String.join(" ", parts) + "}";
    }

    // Kafka 3 has no method for it.
    @SuppressWarnings("unchecked")
    private static Map<Integer, Field> tags(TaggedFields type) {
        try {
            java.lang.reflect.Field fields = TaggedFields.class.getDeclaredField("fields");
            fields.setAccessible(true);
            return (Map<Integer, Field>) fields.get(type);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException(error);
        }
    }

    private static String type(Type type) {
        String nullable = type.isNullable() ? "?" : "";
        if (type instanceof Schema) {
            return "(" + fields((Schema) type) + ")" + nullable;
        }
        if (type.isArray()) {
            String compact = type instanceof CompactArrayOf ? "~" : "";
            return compact + "[" + type(type.arrayElementType().get()) + "]" + nullable;
        }
        String name = NAMES.get(type.toString());
        if (name == null) {
            throw new IllegalStateException("no name for the type " + type);
        }
        return name;
    }
}
