package ottla.compat;

import java.io.ByteArrayOutputStream;
import java.io.File;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.exceptions.RestClientException;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumReader;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericDatumWriter;
import org.apache.flink.avro.shaded.org.apache.avro.io.DecoderFactory;
import org.apache.flink.avro.shaded.org.apache.avro.io.EncoderFactory;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Confluent's Java client, as Flink ships it, writes the Avro of ../test_clients.py with the registry's schemas. */
public final class Schemas {
    private static final String TOPIC = "java-AVRO";
    private static final String SUBJECT = TOPIC + "-value";

    private Schemas() {}

    public static void main(String[] args) throws Exception {
        JsonNode given = new ObjectMapper().readTree(new File(args[2]));
        Report report = new Report();
        report.check("java/AVRO", () -> write(args[0], args[1], given));
        System.exit(report.exitCode());
    }

    private static void write(String bootstrap, String url, JsonNode given) throws Exception {
        JsonNode format = given.at("/formats/AVRO");
        var client = new CachedSchemaRegistryClient(url, 10);
        client.register(format.get("name").asText(), new AvroSchema(format.get("imported").asText()));
        var bytes = new ByteArraySerializer();
        try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", bootstrap), bytes, bytes)) {
            for (int number = 0; number < 2; number++) {
                int id = client.register(SUBJECT, version(format, number));
                var fresh = new CachedSchemaRegistryClient(url, 10);
                Schema schema = ((AvroSchema) fresh.getSchemaById(id)).rawSchema();
                // Serializers send the schema of a record, in which references are inlined.
                Report.require(fresh.getId(SUBJECT, new AvroSchema(schema)) == id, "the inlined schema has another id");
                producer.send(new ProducerRecord<>(TOPIC, encode(id, schema, given.get("values").get(number)))).get();
            }
        }
        Report.require(client.getLatestSchemaMetadata(SUBJECT).getVersion() == 2, "the latest version is not 2");
        Report.require(!client.testCompatibilityVerbose(SUBJECT, version(format, 2)).isEmpty(), "no reasons");
        try {
            client.register(SUBJECT, version(format, 2));
            Report.require(false, "an incompatible schema was accepted");
        } catch (RestClientException refusal) {
            Report.require(refusal.getErrorCode() == 40901, "%s", refusal);
        }
    }

    private static AvroSchema version(JsonNode format, int number) {
        String name = format.get("name").asText();
        return new AvroSchema(format.get("versions").get(number).asText(), List.of(new SchemaReference(name, name, 1)),
                Map.of(name, format.get("imported").asText()), null);
    }

    private static byte[] encode(int id, Schema schema, JsonNode value) throws Exception {
        var json = DecoderFactory.get().jsonDecoder(schema, value.toString());
        var out = new ByteArrayOutputStream();
        out.write(ByteBuffer.allocate(5).put((byte) 0).putInt(id).array());
        Object record = new GenericDatumReader<>(schema).read(null, json);
        new GenericDatumWriter<>(schema).write(record, EncoderFactory.get().directBinaryEncoder(out, null));
        return out.toByteArray();
    }
}
