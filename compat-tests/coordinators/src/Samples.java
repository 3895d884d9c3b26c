import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;

/**
 * Prints every version of every record of the three coordinators, as Kafka's generated classes write it: once with
 * every field set, and once with null wherever that may stand. A line is topic, class, kind, key and value.
 */
public final class Samples {
    /** Fields that Ottla reads and forgets, and lists whose null it takes for empty. Only the kind "more" has them. */
    private static final Set<String> FORGOTTEN =
        Set.of("storedDescriptionTopologyEpoch", "failedDescriptionTopologyEpoch", "nextProducerEpoch");
    private static final Set<String> EMPTY_IF_NULL = Set.of("assignmentEpochs", "lastAssignmentConfigs");

    private final ApiMessage root;
    private final short version;
    private final String kind;
    /** No two fields have the same value. */
    private int counter;

    private Samples(ApiMessage root, short version, String kind) {
        this.root = root;
        this.version = version;
        this.kind = kind;
    }

    public static void main(String[] arguments) throws Exception {
        for (var type : org.apache.kafka.coordinator.group.generated.CoordinatorRecordType.values()) {
            print("__consumer_offsets", type::newRecordKey, type::newRecordValue);
        }
        for (var type : org.apache.kafka.coordinator.transaction.generated.CoordinatorRecordType.values()) {
            print("__transaction_state", type::newRecordKey, type::newRecordValue);
        }
        for (var type : org.apache.kafka.coordinator.share.generated.CoordinatorRecordType.values()) {
            print("__share_group_state", type::newRecordKey, type::newRecordValue);
        }
    }

    private static void print(String topic, Supplier<ApiMessage> keys, Supplier<ApiMessage> values) throws Exception {
        HexFormat hex = HexFormat.of();
        ApiMessage key = keys.get(), any = values.get();
        new Samples(key, (short) 0, "full").fill(key);
        String front = topic + " " + any.getClass().getSimpleName();
        String keyHex = hex.formatHex(MessageUtil.toCoordinatorTypePrefixedBytes(key));
        Set<String> printed = new LinkedHashSet<>();
        for (short version = any.lowestSupportedVersion(); version <= any.highestSupportedVersion(); version++) {
            for (String kind : List.of("full", "nulls", "more")) {
                ApiMessage value = values.get();
                new Samples(value, version, kind).fill(value);
                String valueHex = hex.formatHex(MessageUtil.toVersionPrefixedBytes(version, value));
                if (printed.add(valueHex)) {
                    System.out.println(front + " " + kind + " " + keyHex + " " + valueHex);
                }
            }
        }
    }

    private void fill(Object struct) throws Exception {
        for (Field field : struct.getClass().getDeclaredFields()) {
            String name = field.getName();
            boolean isForgotten = FORGOTTEN.contains(name) && !kind.equals("more");
            if (Modifier.isStatic(field.getModifiers()) || name.startsWith("_") || isForgotten) {
                continue;
            }
            field.setAccessible(true);
            Object value = sample(field.getGenericType());
            if (set(struct, field, value)) {
                for (Object part : value instanceof List<?> list ? list : List.of(value)) {
                    if (part instanceof Message) {
                        fill(part);
                    }
                }
            }
            if (kind.equals(EMPTY_IF_NULL.contains(name) ? "more" : "nulls") && !field.getType().isPrimitive()) {
                set(struct, field, null);
            }
        }
    }

    /** Sets a field, unless Kafka cannot write this version with that value. */
    private boolean set(Object struct, Field field, Object value) throws Exception {
        Object before = field.get(struct);
        field.set(struct, value);
        try {
            MessageUtil.toVersionPrefixedBytes(version, root);
            return true;
        } catch (RuntimeException refused) {
            field.set(struct, before);
            return false;
        }
    }

    private Object sample(Type type) throws Exception {
        if (type instanceof ParameterizedType list) {
            Type element = list.getActualTypeArguments()[0];
            return new ArrayList<>(List.of(sample(element), sample(element)));
        }
        int next = ++counter;
        return switch (((Class<?>) type).getSimpleName()) {
            // Every byte is a state, and all kinds of them have a number 2.
            case "byte" -> Byte.valueOf((byte) 2);
            case "short", "Short" -> Short.valueOf((short) next);
            case "int", "Integer" -> Integer.valueOf(next);
            case "long" -> Long.valueOf(next);
            case "String" -> "s" + next;
            case "byte[]" -> new byte[] {(byte) next};
            case "Uuid" -> new Uuid(next, next);
            default -> ((Class<?>) type).getConstructor().newInstance();
        };
    }
}
