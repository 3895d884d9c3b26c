import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.function.Predicate;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.utils.Utils;

/** A connection for single requests that no client would send in this way. */
final class Line implements AutoCloseable {
    private static final int PATIENCE_MS = 60_000;
    private final Socket socket;
    private RequestHeader header;

    Line(String address) throws IOException {
        socket = new Socket(Utils.getHost(address), Utils.getPort(address));
        socket.setSoTimeout(PATIENCE_MS);
        socket.setTcpNoDelay(true);
    }

    void send(int version, ApiMessage request) throws IOException {
        header = new RequestHeader(ApiKeys.forId(request.apiKey()), (short) version, "line", 1);
        byte[] frame =
            Utils.toArray(RequestUtils.serialize(header.data(), header.headerVersion(), request, (short) version));
        DataOutputStream out = new DataOutputStream(socket.getOutputStream());
        out.writeInt(frame.length);
        out.write(frame);
    }

    @SuppressWarnings("unchecked")
    <T> T receive(Class<T> type) throws IOException {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        return (T) AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header).data();
    }

    <T> T call(int version, ApiMessage request, Class<T> type) throws IOException {
        send(version, request);
        return receive(type);
    }

    /** Repeats a request until its answer is the awaited one. */
    <T> T until(int version, ApiMessage request, Class<T> type, Predicate<T> isAwaited) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MS;
        while (true) {
            T answer = call(version, request, type);
            if (isAwaited.test(answer)) {
                return answer;
            }
            Scenario.expect(System.currentTimeMillis() < deadline, "still " + answer);
            Thread.sleep(50);
        }
    }

    @Override
    public void close() throws IOException {
        socket.close();
    }
}
