package ottla.compat;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedOutputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.SplittableRandom;
import org.apache.avro.AvroRuntimeException;
import org.apache.avro.NameValidator;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.Encoder;
import org.apache.avro.io.EncoderFactory;

/**
 * Writes pairs of schemas with what Avro's library says of them, one JSON object on each line, until so many pairs have
 * a verdict. Arguments: the seed and that number.
 */
public final class AvroCases {
    private static final ObjectMapper MAPPER = new ObjectMapper();

    /** Ends a record whose schema allows no small one. */
    private static final class TooDeep extends RuntimeException {
        private static final long serialVersionUID = 1;
    }

    /** A text as the library sees it. Without a schema, it is refused. */
    private record Parsed(String text, Schema schema, String printed, String refusal) {
        Map<String, Object> told() {
            return schema == null ? Map.of("text", text, "refusal", refusal) : Map.of("text", text, "printed", printed);
        }
    }

    private AvroCases() {
    }

    public static void main(String[] arguments) throws IOException {
        SplittableRandom seeds = new SplittableRandom(Long.parseLong(arguments[0]));
        int leftOut = 0;
        try (OutputStream out = new BufferedOutputStream(System.out)) {
            for (int left = Integer.parseInt(arguments[1]); left > 0; ) {
                Map<String, Object> pair = pair(new Random(seeds.nextLong()));
                if (pair == null) {
                    leftOut++;
                    continue;
                }
                out.write(MAPPER.writeValueAsBytes(pair));
                out.write('\n');
                left -= pair.containsKey("compatible") ? 1 : 0;
            }
        }
        System.err.println("# cases left out: " + leftOut);
    }

    /** Null if the reference is invalid, or if Ottla says something else of the pair on purpose. */
    private static Map<String, Object> pair(Random random) {
        SchemaMaker maker = new SchemaMaker(random);
        String reference = random.nextInt(10) == 0 ? maker.text(maker.named("record", 2, "lib")) : null;
        if (reference != null && !isUsable(parse(reference, null), null)) {
            return null;
        }
        Object first = random.nextInt(4) == 0 ? maker.type(3, "") : maker.named("record", 2 + random.nextInt(3), "");
        Object second = maker.changed(first, 10 + random.nextInt(25));
        boolean isBackward = random.nextBoolean();
        Parsed writer = parse(maker.text(isBackward ? first : second), reference);
        Parsed reader = parse(maker.text(isBackward ? second : first), reference);
        Map<String, Object> pair = new LinkedHashMap<>();
        for (Parsed side : List.of(writer, reader)) {
            if (side.schema == null ? isAcceptedByOttla(side.refusal) : !isUsable(side, reference)) {
                return null;
            }
        }
        pair.put("reference", reference);
        pair.put("writer", writer.told());
        pair.put("reader", reader.told());
        if (writer.schema != null && reader.schema != null) {
            judge(reader.schema, writer.schema, pair);
            pair.put("record", record(writer.schema, random));
        }
        return pair;
    }

    /** Whether the library reads its own text as the same schema. It may not, if a type has no namespace. */
    private static boolean isUsable(Parsed parsed, String reference) {
        Parsed again = parsed.schema == null ? parsed : parse(parsed.printed, reference);
        return again.schema != null && again.schema.toString().equals(parsed.schema.toString())
                && names(again.schema, new ArrayList<>()).equals(names(parsed.schema, new ArrayList<>()));
    }

    /** The full name of each type, wherever it is used. */
    private static List<String> names(Schema schema, List<String> found) {
        boolean isNew = !found.contains(schema.getFullName());
        found.add(schema.getFullName());
        List<Schema> inner = switch (schema.getType()) {
            case RECORD -> isNew ? schema.getFields().stream().map(Schema.Field::schema).toList() : List.of();
            case UNION -> schema.getTypes();
            case ARRAY -> List.of(schema.getElementType());
            case MAP -> List.of(schema.getValueType());
            default -> List.of();
        };
        inner.forEach(type -> names(type, found));
        return found;
    }

    /** The library cannot check a default whose type is not yet complete. Ottla checks it afterwards. */
    private static boolean isAcceptedByOttla(String refusal) {
        return refusal.contains("Schema fields not set yet")
                || refusal.contains("Invalid default") && refusal.contains("UnresolvedSchema");
    }

    /** Parses and prints with the settings of Confluent's registry for a new schema. */
    @SuppressWarnings("deprecation")
    private static Parsed parse(String text, String reference) {
        try {
            Schema.Parser parser = new Schema.Parser(NameValidator.STRICT_VALIDATOR).setValidateDefaults(true);
            List<Schema> known = reference == null ? List.of() : List.of(parser.parse(reference));
            Schema schema = parser.parse(text);
            return new Parsed(text, schema, schema.toString(known, false), null);
        } catch (RuntimeException | StackOverflowError refusal) {
            return new Parsed(text, null, null, refusal.toString());
        }
    }

    private static void judge(Schema reader, Schema writer, Map<String, Object> pair) {
        try {
            var found = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult()
                    .getIncompatibilities();
            pair.put("compatible", found.isEmpty());
            if (!found.isEmpty()) {
                pair.put("finding", List.of(found.get(0).getType().name(), found.get(0).getMessage()));
            }
        } catch (AvroRuntimeException ambiguousAlias) {
            pair.put("compatible", false);
        }
    }

    /** A record in both encodings; null if the schema has none that is small. */
    private static Map<String, String> record(Schema schema, Random random) {
        Object datum;
        try {
            datum = datum(schema, random, 0);
        } catch (TooDeep none) {
            return null;
        }
        ByteArrayOutputStream json = new ByteArrayOutputStream();
        ByteArrayOutputStream binary = new ByteArrayOutputStream();
        EncoderFactory factory = EncoderFactory.get();
        try {
            for (Encoder encoder : List.of(factory.jsonEncoder(schema, json), factory.binaryEncoder(binary, null))) {
                new GenericDatumWriter<>(schema).write(datum, encoder);
                encoder.flush();
            }
            MAPPER.readValue(json.toByteArray(), Object.class);
        } catch (RuntimeException | StackOverflowError | IOException unwritable) {
            // The library leaves its JSON unfinished if a record without fields comes last.
            return null;
        }
        // Confluent's serializer leaves out the length of a record that is nothing but bytes.
        byte[] payload = schema.getType() == Schema.Type.BYTES ? ((ByteBuffer) datum).array() : binary.toByteArray();
        return Map.of("json", json.toString(StandardCharsets.UTF_8), "hex", HexFormat.of().formatHex(payload));
    }

    private static Object datum(Schema schema, Random random, int depth) {
        if (depth > 12) {
            throw new TooDeep();
        }
        return switch (schema.getType()) {
            case NULL -> null;
            case BOOLEAN -> random.nextBoolean();
            case INT -> random.nextInt() >> random.nextInt(32);
            case LONG -> random.nextLong() >> random.nextInt(64);
            case FLOAT -> (float) random.nextGaussian();
            case DOUBLE -> random.nextGaussian() * Math.pow(10, random.nextInt(20) - 10);
            case STRING -> new String(bytes(random.nextInt(8), random), StandardCharsets.UTF_8);
            case BYTES -> ByteBuffer.wrap(bytes(random.nextInt(8), random));
            case FIXED -> new GenericData.Fixed(schema, bytes(schema.getFixedSize(), random));
            case ENUM -> new GenericData.EnumSymbol(schema, one(schema.getEnumSymbols(), random));
            case UNION -> datum(one(schema.getTypes(), random), random, depth + 1);
            case ARRAY -> random.ints(random.nextInt(3))
                    .mapToObj(any -> datum(schema.getElementType(), random, depth + 1)).toList();
            case MAP -> {
                Map<String, Object> map = new LinkedHashMap<>();
                random.ints(random.nextInt(3))
                        .forEach(key -> map.put("k" + key, datum(schema.getValueType(), random, depth + 1)));
                yield map;
            }
            case RECORD -> {
                GenericData.Record record = new GenericData.Record(schema);
                schema.getFields().forEach(field -> record.put(field.pos(), datum(field.schema(), random, depth + 1)));
                yield record;
            }
        };
    }

    private static <T> T one(List<T> among, Random random) {
        if (among.isEmpty()) {
            throw new TooDeep();
        }
        return among.get(random.nextInt(among.size()));
    }

    private static byte[] bytes(int count, Random random) {
        byte[] bytes = new byte[count];
        random.nextBytes(bytes);
        return bytes;
    }
}
