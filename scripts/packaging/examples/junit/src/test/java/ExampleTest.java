// An example for JUnit 5: a record arrives although the broker refuses it twice. It needs ottla on the PATH.

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class ExampleTest {
    private Process ottla;
    private JsonNode addresses;

    @BeforeEach
    void startOttla() throws Exception {
        ottla = new ProcessBuilder("ottla", "dev", "orders", "--free-ports", "--json", "--exit-with-parent")
            .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        String line = ottla.inputReader().readLine();
        assertNotNull(line, "ottla dev did not start; its stderr says why");
        addresses = new ObjectMapper().readTree(line);
    }

    @AfterEach
    void stopOttla() throws Exception {
        ottla.destroy();
        ottla.waitFor();
    }

    @Test
    void anOrderSurvivesTwoErrors() throws Exception {
        fault("error", "{\"api\": \"Produce\", \"error\": \"NOT_ENOUGH_REPLICAS\", \"count\": 2}");
        Map<String, Object> settings = Map.of("bootstrap.servers", addresses.get("bootstrap_servers").asText(),
            "group.id", "shop", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>("orders", "tea")).get();
            consumer.subscribe(List.of("orders"));
            assertEquals("tea", consumer.poll(Duration.ofSeconds(30)).iterator().next().value());
        }
    }

    private void fault(String kind, String json) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(addresses.get("faults_url").asText() + "/faults/" + kind))
            .header("Content-Type", "application/json").POST(HttpRequest.BodyPublishers.ofString(json)).build();
        var answer = HttpClient.newHttpClient().send(request, HttpResponse.BodyHandlers.ofString());
        assertEquals(200, answer.statusCode(), answer.body());
    }
}
