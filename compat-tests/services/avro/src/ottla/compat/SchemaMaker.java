package ottla.compat;

import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.Collectors;

/**
 * Makes Avro schemas in every spelling, and later versions of them. Some are invalid. A schema is a tree of maps, lists
 * and strings, where a string is JSON text.
 */
final class SchemaMaker {
    private static final String PRIMITIVES = "null boolean int long float double bytes string";
    private static final String SPACES = "a a b a.b com.example";
    private static final String FIELDS = "id name at size kind next items _x type value";
    private static final String VALUES = "null true 0 -0 7 1.10 1e2 -2.5E-5 12345678.9 4294967296 1e999 \"\" \"A\" "
            + "\"NaN\" \"1.5\" \"\\u00ff\\n\\/\\u001f\" \"gr\u00f6\u00dfe\\ud83d\\ude00\" [] [1,\"b\"] {} "
            + "{\"z\":1,\"a\":[0.50]}";

    private final Random random;
    /** The full names that have been defined or begun. */
    private final List<String> names = new ArrayList<>();

    SchemaMaker(Random random) {
        this.random = random;
    }

    Object type(int depth, String space) {
        int choice = depth <= 0 ? random.nextInt(6) : random.nextInt(14);
        return switch (choice) {
            case 0, 1, 2 -> primitive();
            case 3 -> names.isEmpty() ? primitive() : mention(space);
            case 4 -> named("enum", 0, space);
            case 5 -> named("fixed", 0, space);
            case 6 -> attributed(object("type", "\"array\"", "items", type(depth - 1, space)));
            case 7 -> attributed(object("type", "\"map\"", "values", type(depth - 1, space)));
            case 8, 9, 10 -> union(depth, space);
            default -> named(chance(3) ? "error" : "record", depth, space);
        };
    }

    Map<String, Object> named(String kind, int depth, String enclosing) {
        String name = chance(4) ? word("Same Same map int") : "T" + names.size();
        String space = chance(65) ? enclosing : chance(15) ? "" : word(SPACES);
        Map<String, Object> type = object("type", quote(kind), "name", quote(name));
        if (!space.isEmpty() && chance(25)) {
            type.put("name", quote(space + "." + name));
        } else if (!space.equals(enclosing) || chance(20)) {
            type.put("namespace", quote(space));
        }
        names.add(space.isEmpty() ? name : space + "." + name);
        switch (kind) {
            case "fixed" -> type.put("size", word("0 1 4 12 16"));
            case "enum" -> {
                List<Object> symbols = some("A B C D E", 1 + random.nextInt(4));
                type.put("symbols", symbols);
                maybe(30, type, "default", symbols.get(0));
            }
            default -> {
                List<Object> fields = new ArrayList<>();
                some(FIELDS, random.nextInt(5)).forEach(field -> fields.add(field(field, depth - 1, space)));
                type.put("fields", fields);
            }
        }
        maybe(10, type, "aliases", some("Old a.Old b.Same Same T0 a.T1", random.nextInt(3)));
        return attributed(type);
    }

    /** A copy with changes at about `percent` of its places. */
    Object changed(Object schema, int percent) {
        if (schema instanceof List<?> branches) {
            List<Object> copy = new ArrayList<>();
            branches.forEach(branch -> copy.add(changed(branch, percent)));
            return !chance(percent) ? copy : chance(20) && !copy.isEmpty() ? copy.get(0) : altered(copy, type(0, ""));
        }
        if (schema instanceof Map<?, ?> type) {
            Map<String, Object> copy = new LinkedHashMap<>();
            type.forEach((key, value) -> copy.put((String) key, changedPart((String) key, value, percent)));
            if (chance(percent)) {
                alter(copy);
            }
            return copy;
        }
        return !chance(percent) ? schema : chance(25) ? List.of("\"null\"", schema) : quote(word(PRIMITIVES));
    }

    /** The text, with keys in any order, white space and comments. */
    String text(Object schema) {
        String gap = chance(95) ? "" : chance(70) ? " " : chance(50) ? "\r\n\t" : "/* note */";
        if (schema instanceof List<?> items) {
            return items.stream().map(this::text).collect(Collectors.joining(",", gap + "[", "]"));
        }
        if (schema instanceof Map<?, ?> type) {
            List<String> members = new ArrayList<>();
            type.forEach((key, value) -> members.add(quote((String) key) + ":" + text(value)));
            if (chance(30)) {
                Collections.shuffle(members, random);
            }
            return "{" + String.join("," + gap, members) + "}";
        }
        return gap + schema;
    }

    private Object changedPart(String key, Object value, int percent) {
        if (key.equals("items") || key.equals("values")) {
            return changed(value, percent);
        }
        if (!key.equals("fields")) {
            return value;
        }
        List<Object> fields = new ArrayList<>();
        for (Object field : (List<?>) value) {
            Map<String, Object> copy = new LinkedHashMap<>();
            ((Map<?, ?>) field).forEach((name, part) -> copy.put((String) name, part));
            Object type = changed(copy.get("type"), percent);
            if (!type.equals(copy.put("type", type)) && chance(90)) {
                copy.remove("default");
            }
            if (chance(percent / 2)) {
                rename(copy, "renamed" + fields.size());
            }
            fields.add(copy);
        }
        return chance(2 * percent) ? altered(fields, field("\"added\"", 1, "")) : fields;
    }

    private void alter(Map<String, Object> type) {
        if (chance(8)) {
            String key = word("type name namespace doc aliases size default");
            type.put(key, word(VALUES + " \"a-b\" \"1a\" \"a..b\""));
        } else if (type.containsKey("name") && chance(35)) {
            rename(type, word("Renamed b.Same Old"));
        } else if (type.get("symbols") instanceof List<?> symbols) {
            type.put("symbols", altered(new ArrayList<>(symbols), "\"Z\""));
        } else {
            type.computeIfPresent("size", (key, size) -> word("4 4 4 16 -1"));
        }
    }

    private void rename(Map<String, Object> named, String name) {
        maybe(65, named, "aliases", List.of(named.put("name", quote(name))));
    }

    private List<Object> altered(List<Object> items, Object added) {
        if (chance(25)) {
            Collections.shuffle(items, random);
        } else if (chance(45) && !items.isEmpty()) {
            items.remove(random.nextInt(items.size()));
        } else {
            items.add(added);
        }
        return items;
    }

    private Object primitive() {
        String name = quote(word(PRIMITIVES));
        return chance(70) ? name : attributed(object("type", name));
    }

    /** A type that is known, or now and then one that may follow. */
    private Object mention(String space) {
        String name = chance(4) ? "T" + names.size() : names.get(random.nextInt(names.size()));
        String written = quote(name.startsWith(space + ".T") && chance(70) ? name.replace(space + ".", "") : name);
        return chance(90) ? written : object("type", written);
    }

    private List<Object> union(int depth, String space) {
        List<Object> branches = some(chance(60) ? "null" : PRIMITIVES, random.nextInt(3));
        for (int more = random.nextInt(3); more > 0; more--) {
            Object branch = chance(30) && !names.isEmpty() ? mention(space)
                    : chance(20) ? attributed(object("type", "\"array\"", "items", type(depth - 1, space)))
                    : named(word("record record enum fixed"), depth - 1, space);
            branches.add(branch);
        }
        return branches;
    }

    private Map<String, Object> field(Object name, int depth, String space) {
        Object type = type(depth, space);
        Map<String, Object> field = object("name", name, "type", type);
        String fitting = chance(3) ? word(VALUES) : defaultOf(type);
        maybe(fitting == null ? 0 : 45, field, "default", fitting);
        maybe(6, field, "order", quote(word("ascending descending ignore IGNORE")));
        maybe(5, field, "aliases", some("old older former " + FIELDS, random.nextInt(3)));
        return attributed(field);
    }

    /** A default that fits, or none. */
    private String defaultOf(Object type) {
        if (type == null) {
            return null;
        }
        if (type instanceof List<?> branches) {
            return branches.isEmpty() ? null : defaultOf(branches.get(random.nextInt(branches.size())));
        }
        Map<?, ?> parts = type instanceof Map<?, ?> map ? map : Map.of("type", type);
        return switch (((String) parts.get("type")).replace("\"", "")) {
            case "null" -> "null";
            case "boolean" -> "false";
            case "int", "long" -> word("0 -1 2147483647");
            case "float", "double" -> word("0 1.50 1e7 0.0001 -0.0 3.14159265358979");
            case "bytes", "string", "enum", "fixed" -> word("\"\" \"A\" \"\\u00ff\\t\"");
            case "array" -> chance(50) || defaultOf(parts.get("items")) == null ? "[]"
                    : "[" + defaultOf(parts.get("items")) + "]";
            case "map" -> chance(50) ? "{}" : "{\"k\":" + defaultOf(parts.get("values")) + "}";
            case "record" -> recordDefault((List<?>) parts.get("fields"));
            default -> null;
        };
    }

    private String recordDefault(List<?> fields) {
        List<String> members = new ArrayList<>();
        for (Object one : fields) {
            Map<?, ?> field = (Map<?, ?>) one;
            if (!field.containsKey("default") || chance(50)) {
                members.add(field.get("name") + ":" + defaultOf(field.get("type")));
            }
        }
        return chance(70) ? null : "{" + String.join(",", members) + "}";
    }

    private Map<String, Object> attributed(Map<String, Object> type) {
        maybe(15, type, "doc", chance(90) ? word("\"\" \"Text\" \"\\\"\u5927\\\"\\r\\n\"") : word(VALUES));
        maybe(10, type, "logicalType", quote(word("decimal date uuid timestamp-millis duration unheard-of")));
        for (String key : List.of("precision", "scale", "connect.name", "avro.java.string", "\u00e4")) {
            maybe(4, type, key, word(VALUES));
        }
        return type;
    }

    private void maybe(int percent, Map<String, Object> type, String key, Object value) {
        if (chance(percent)) {
            type.put(key, value);
        }
    }

    /** Up to `count` of these words, in quotes. */
    private List<Object> some(String words, int count) {
        List<Object> all = new ArrayList<>(List.of(words.split(" ")));
        all.replaceAll(word -> quote((String) word));
        Collections.shuffle(all, random);
        return new ArrayList<>(all.subList(0, Math.min(count, all.size())));
    }

    private String word(String words) {
        String[] all = words.split(" ");
        return all[random.nextInt(all.length)];
    }

    private boolean chance(int percent) {
        return random.nextInt(100) < percent;
    }

    private static Map<String, Object> object(Object... keysAndValues) {
        Map<String, Object> object = new LinkedHashMap<>();
        for (int at = 0; at < keysAndValues.length; at += 2) {
            object.put((String) keysAndValues[at], keysAndValues[at + 1]);
        }
        return object;
    }

    private static String quote(String text) {
        return '"' + text + '"';
    }
}
