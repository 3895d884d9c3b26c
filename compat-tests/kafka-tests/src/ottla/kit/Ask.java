package ottla.kit;

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.MetadataRequest;
import org.apache.kafka.common.requests.MetadataResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;

/** Questions to one node, by the protocol and by its metrics. */
final class Ask {
    static final String LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required";

    private final Node node;
    private Admin admin;
    private Socket socket;

    Ask(Node node) {
        this.node = node;
    }

    /** An admin client that knows this node first. */
    synchronized Admin admin() {
        if (admin == null) {
            String through = node.is("broker") ? "bootstrap.servers" : "bootstrap.controllers";
            String user = " username=\"" + Settings.OURS + "\" password=\"" + Settings.OURS + "\";";
            admin = Admin.create(Map.of(through, "127.0.0.1:" + node.port(Settings.OURS),
                "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN", "sasl.jaas.config", LOGIN + user));
        }
        return admin;
    }

    /** The value of a future, or the client's own exception. */
    static <T> T get(KafkaFuture<T> future) {
        try {
            return future.get();
        } catch (ExecutionException failure) {
            throw failure.getCause() instanceof RuntimeException cause ? cause : new IllegalStateException(failure);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException(interrupted);
        }
    }

    /** What this node itself answers, whoever leads. */
    synchronized <T extends AbstractResponse> T send(AbstractRequest request) {
        try {
            if (socket == null) {
                socket = new Socket(InetAddress.getLoopbackAddress(), node.port(Settings.OURS));
                socket.setTcpNoDelay(true);
                exchange(new SaslHandshakeRequest(new SaslHandshakeRequestData().setMechanism("PLAIN"), (short) 1));
                String login = "\0" + Settings.OURS + "\0" + Settings.OURS;
                exchange(new SaslAuthenticateRequest(new SaslAuthenticateRequestData()
                    .setAuthBytes(login.getBytes(StandardCharsets.UTF_8)), (short) 2));
            }
            return exchange(request);
        } catch (IOException failure) {
            close();
            throw new UncheckedIOException(failure);
        }
    }

    @SuppressWarnings("unchecked")
    private <T extends AbstractResponse> T exchange(AbstractRequest request) throws IOException {
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), Settings.OURS, 0);
        ByteBuffer frame = request.serializeWithHeader(header);
        DataOutputStream out = new DataOutputStream(socket.getOutputStream());
        byte[] bytes = new byte[4 + frame.remaining()];
        ByteBuffer.wrap(bytes).putInt(frame.remaining()).put(frame);
        out.write(bytes);
        DataInputStream in = new DataInputStream(socket.getInputStream());
        return (T) AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header);
    }

    /** Whether this node's Metadata response lists that broker; false if this node is unavailable. */
    boolean lists(int broker) {
        try {
            MetadataResponse response = send(new MetadataRequest.Builder(List.of(), false).build());
            return response.brokersById().containsKey(broker);
        } catch (UncheckedIOException unavailable) {
            return false;
        }
    }

    /** The offset up to which this node has applied the metadata log. */
    long applied() {
        String name = "kafka_controller_kafkacontroller_lastappliedrecordoffset ";
        try (Socket metrics = new Socket(InetAddress.getLoopbackAddress(), node.port("METRICS"))) {
            metrics.getOutputStream().write("GET /metrics HTTP/1.0\r\n\r\n".getBytes(StandardCharsets.US_ASCII));
            return new String(metrics.getInputStream().readAllBytes(), StandardCharsets.UTF_8).lines()
                .filter(line -> line.startsWith(name)).findFirst()
                .map(line -> (long) Double.parseDouble(line.substring(name.length()))).orElse(-1L);
        } catch (IOException failure) {
            throw new UncheckedIOException(failure);
        }
    }

    synchronized void close() {
        if (admin != null) {
            admin.close();
            admin = null;
        }
        try {
            if (socket != null) {
                socket.close();
            }
        } catch (IOException gone) {
            // Nothing is left to close.
        }
        socket = null;
    }
}
