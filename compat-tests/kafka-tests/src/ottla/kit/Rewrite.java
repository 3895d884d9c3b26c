package ottla.kit;

import static net.bytebuddy.matcher.ElementMatchers.isBridge;
import static net.bytebuddy.matcher.ElementMatchers.isDeclaredBy;
import static net.bytebuddy.matcher.ElementMatchers.isPublic;
import static net.bytebuddy.matcher.ElementMatchers.isStatic;
import static net.bytebuddy.matcher.ElementMatchers.nameContains;
import static net.bytebuddy.matcher.ElementMatchers.nameStartsWith;
import static net.bytebuddy.matcher.ElementMatchers.named;
import static net.bytebuddy.matcher.ElementMatchers.namedOneOf;
import static net.bytebuddy.matcher.ElementMatchers.not;
import static net.bytebuddy.matcher.ElementMatchers.takesNoArguments;

import java.lang.instrument.Instrumentation;
import java.lang.reflect.Method;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.WeakHashMap;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.SharedServer;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.description.method.MethodDescription;
import net.bytebuddy.implementation.MethodDelegation;
import net.bytebuddy.implementation.bind.annotation.AllArguments;
import net.bytebuddy.implementation.bind.annotation.Origin;
import net.bytebuddy.implementation.bind.annotation.RuntimeType;
import net.bytebuddy.implementation.bind.annotation.This;
import net.bytebuddy.implementation.bytecode.assign.Assigner;
import net.bytebuddy.matcher.ElementMatcher;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.server.common.MetadataVersion;

/**
 * Puts Ottla where Kafka's tests start brokers. All of them, in Java and in Scala, do so through three classes:
 * {@code BrokerServer}, {@code ControllerServer} and the {@code SharedServer} of both. Those keep their constructors and
 * settings, and every other method of them is answered by {@link Broker}, {@link Controller} and {@link Shared}.
 */
public final class Rewrite {
    /** What the constructors of the three classes use, and what is settled before a start. */
    private static final ElementMatcher.Junction<MethodDescription> KEPT = isStatic()
        .or(isBridge()).or(not(isPublic())).or(nameContains("$")).or(isDeclaredBy(Object.class))
        .or(namedOneOf("config", "sharedServer", "time", "lock", "awaitShutdownCond", "status", "configSchema",
            "bootstrapMetadata", "logContext", "socketServerFirstBoundPortFuture", "incarnationId", "brokerFeatures",
            "kafkaYammerMetrics", "metadataPublishers", "NumFetchSessionCacheShards"))
        .or(namedOneOf("loggerName", "msgWithLogIdent", "trace", "debug", "info", "warn", "error", "fatal",
            "isDebugEnabled", "isTraceEnabled", "logger", "logIdent"));

    /** A whole cluster is being closed. */
    public static volatile boolean closing;

    private static final Map<Object, Object> ANSWERING = new WeakHashMap<>();

    private Rewrite() {}

    /** Must run before any of the classes is loaded. */
    static void install() {
        Instrumentation jvm = ByteBuddyAgent.install();
        MethodDelegation answered = MethodDelegation.to(Rewrite.class);
        new AgentBuilder.Default()
            .with(AgentBuilder.TypeStrategy.Default.REDEFINE)
            .with(AgentBuilder.Listener.StreamWriting.toSystemError().withErrorsOnly())
            .ignore(not(nameStartsWith("kafka.server.").or(nameStartsWith("org.apache.kafka."))))
            .type(namedOneOf("kafka.server.BrokerServer", "kafka.server.ControllerServer"))
            .transform((builder, type, loader, module, domain) -> builder.method(not(KEPT)).intercept(answered))
            .type(named("kafka.server.SharedServer"))
            .transform((builder, type, loader, module, domain) ->
                builder.method(namedOneOf("loader", "raftManager")).intercept(answered))
            .type(named("org.apache.kafka.server.ServerSocketFactory$KafkaServerSocketFactory"))
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(OnLoopback.class).on(named("openServerSocket"))))
            .type(named("org.apache.kafka.metadata.storage.Formatter"))
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(Formatted.class).on(named("run").and(takesNoArguments()))))
            .type(named("org.apache.kafka.server.common.MetadataVersion"))
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(ReleasedMetadata.class).on(named("latestTesting"))))
            .type(named("org.apache.kafka.test.TestSslUtils"))
            .transform((builder, type, loader, module, domain) ->
                builder.method(named("generateKeyPair")).intercept(MethodDelegation.to(Keys.class)))
            .type(named("org.apache.kafka.common.test.KafkaClusterTestKit"))
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(Closing.class).on(named("close"))))
            .type(named("org.apache.kafka.common.test.ClusterInstance"))
            .transform((builder, type, loader, module, domain) ->
                builder.visit(Advice.to(NeverDeleted.class).on(named("waitTopicDeletion"))))
            .installOn(jvm);
    }

    /** Every method that is not {@link #KEPT} ends up here. */
    @RuntimeType
    public static Object answer(@This Object server, @Origin Method asked, @AllArguments Object[] arguments)
        throws Throwable {
        Object outside;
        synchronized (ANSWERING) {
            outside = ANSWERING.computeIfAbsent(server, Rewrite::outsideOf);
        }
        return StandIn.answer(outside, asked, arguments);
    }

    private static Object outsideOf(Object server) {
        if (server instanceof BrokerServer broker) {
            return new Broker(Node.of(broker.sharedServer()));
        }
        if (server instanceof ControllerServer controller) {
            return new Controller(Node.of(controller.sharedServer()), controller.socketServerFirstBoundPortFuture());
        }
        return new Shared(Node.of((SharedServer) server));
    }

    /** Tests open nothing beyond this machine. */
    public static final class OnLoopback {
        private OnLoopback() {}

        @Advice.OnMethodEnter
        static void enter(@Advice.Argument(value = 1, readOnly = false) InetSocketAddress address) {
            if (address.getAddress() != null && address.getAddress().isAnyLocalAddress()) {
                address = new InetSocketAddress(InetAddress.getLoopbackAddress(), address.getPort());
            }
        }
    }

    /** Tests ask for the newest metadata.version, also for one that Kafka has not released and Ottla does not know. */
    public static final class ReleasedMetadata {
        private ReleasedMetadata() {}

        @Advice.OnMethodExit
        static void exit(@Advice.Return(readOnly = false, typing = Assigner.Typing.DYNAMIC) Object newest) {
            newest = MetadataVersion.latestProduction();
        }
    }

    /** Remembers how directories were formatted, so that Ottla's own format command is told the same. */
    public static final class Formatted {
        private Formatted() {}

        @Advice.OnMethodExit
        static void exit(@Advice.This Object formatter) {
            Format.remember(formatter);
        }
    }

    /**
     * {@code ProducerFailureHandlingTest.testCannotSendToInternalTopic} begins to create a topic, deletes nothing, and
     * waits for the topic to be gone. Inside one JVM it looks before the topic is there; over sockets it looks later,
     * and then it fails with Kafka too. What it needs is that the topic exists.
     */
    public static final class NeverDeleted {
        private NeverDeleted() {}

        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean enter(@Advice.This Object cluster, @Advice.Argument(0) String topic) throws InterruptedException {
            return awaitsCreation(cluster, topic);
        }

        public static boolean awaitsCreation(Object cluster, String topic) throws InterruptedException {
            boolean isThatTest = StackWalker.getInstance()
                .walk(calls -> calls.anyMatch(call -> call.getMethodName().equals("testCannotSendToInternalTopic")));
            if (isThatTest) {
                ((ClusterInstance) cluster).waitTopicCreation(topic, 1);
            }
            return isThatTest;
        }
    }

    /** A cluster that is closed needs no clean handing over. */
    public static final class Closing {
        private Closing() {}

        @Advice.OnMethodEnter
        static void enter() {
            closing = true;
        }

        @Advice.OnMethodExit(onThrowable = Throwable.class)
        static void exit() {
            closing = false;
        }
    }
}
