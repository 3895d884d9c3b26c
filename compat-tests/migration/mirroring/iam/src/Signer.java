import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import javax.security.sasl.Sasl;
import javax.security.sasl.SaslClient;
import software.amazon.msk.auth.iam.IAMClientCallbackHandler;
import software.amazon.msk.auth.iam.IAMLoginModule;

/** Prints the message of AWS_MSK_IAM for a host, ten times a second for a minute. It connects nowhere. */
public final class Signer {
    private static final String MECHANISM = "AWS_MSK_IAM";

    private Signer() {}

    public static void main(String[] arguments) throws Exception {
        // Loading the module registers the mechanism.
        new IAMLoginModule();
        IAMClientCallbackHandler handler = new IAMClientCallbackHandler();
        handler.configure(Map.of(), MECHANISM, List.of());
        for (int count = 0; count < 600; count++) {
            SaslClient client =
                    Sasl.createSaslClient(new String[] {MECHANISM}, null, "kafka", arguments[0], Map.of(), handler);
            System.out.println(new String(client.evaluateChallenge(new byte[0]), StandardCharsets.UTF_8));
            Thread.sleep(100);
        }
    }
}
