package ottla.kit;

import java.io.IOException;
import java.io.PrintStream;
import java.io.PrintWriter;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.common.utils.Utils;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestDescriptor;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.ClassSource;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;

/**
 * Prints a line for every class, and one for every test that did not pass, in the form that the driver reads
 * (compat-tests/harness/report.py). The nodes' logs of tests that passed are deleted.
 */
final class Verdicts implements TestExecutionListener {
    private final PrintStream facts;
    private final Path folder;
    private final LeftOut leftOut;
    private final Map<String, int[]> counts = new TreeMap<>();
    private int number;
    private Path ofClass;
    private long began;

    Verdicts(PrintStream facts, Path folder, LeftOut leftOut) {
        this.facts = facts;
        this.folder = folder;
        this.leftOut = leftOut;
    }

    PostDiscoveryFilter leftOut() {
        return descriptor -> {
            String reason = reasonFor(descriptor);
            if (reason != null) {
                MethodSource method = (MethodSource) descriptor.getSource().orElseThrow();
                say(name(method), "skipped", reason);
                count(method.getClassName())[1]++;
            }
            return FilterResult.includedIf(reason == null);
        };
    }

    private String reasonFor(TestDescriptor descriptor) {
        return descriptor.getSource().filter(MethodSource.class::isInstance).map(MethodSource.class::cast)
            .map(method -> leftOut.reason(method.getClassName(), method.getMethodName())).orElse(null);
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (test.isTest()) {
            began = System.nanoTime();
            Inside.take();
            Keys.nextTest();
            Main.work(folder.resolve("test-" + ++number), true);
        } else if (isClass(test)) {
            ofClass = folder.resolve("class-" + ++number);
            Main.work(ofClass, false);
        }
    }

    private static boolean isClass(TestIdentifier test) {
        return test.getSource().filter(ClassSource.class::isInstance).isPresent();
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (!test.isTest()) {
            result.getThrowable().ifPresent(thrown -> {
                count(test.getDisplayName().replace(' ', '-'))[2]++;
                say(test.getDisplayName().replace(' ', '-'), "failed", oneLine(thrown));
            });
            if (isClass(test)) {
                Node.endAll(true);
                if (counts.values().stream().allMatch(count -> count[2] == 0)) {
                    delete(ofClass);
                }
            }
            return;
        }
        try {
            finished(test, result);
        } finally {
            Main.work(ofClass, false);
        }
    }

    private void finished(TestIdentifier test, TestExecutionResult result) {
        String panic = Node.endAll(false);
        Inside inside = Inside.take();
        MethodSource method = (MethodSource) test.getSource().orElseThrow();
        String name = name(method) + invocation(test);
        int[] count = count(method.getClassName());
        Throwable thrown = result.getThrowable().orElse(null);
        if (panic != null || inside == null && result.getStatus() == TestExecutionResult.Status.FAILED) {
            count[2]++;
            say(name, "failed", (panic != null ? panic : oneLine(thrown)) + " [" + Main.work().getFileName() + "]");
            keep(thrown);
            return;
        }
        if (inside != null || result.getStatus() == TestExecutionResult.Status.ABORTED) {
            count[1]++;
            say(name, "skipped", inside != null ? inside.getMessage() : oneLine(thrown));
        } else {
            count[0]++;
            if (System.getenv("OTTLA_VERBOSE") != null) {
                say(name, "ok", String.format("%.1f s", (System.nanoTime() - began) / 1e9));
            }
        }
        delete(Main.work());
    }

    private static void delete(Path work) {
        try {
            Utils.delete(work.toFile());
        } catch (IOException left) {
            throw new IllegalStateException(left);
        }
    }

    /** Prints the totals. Returns the exit code. */
    int summary() {
        int[] all = new int[3];
        counts.forEach((type, count) -> {
            for (int i = 0; i < all.length; i++) {
                all[i] += count[i];
            }
            if (count[0] > 0) {
                say(type, "ok", count[0] + " tests");
            }
        });
        facts.printf("figure tests-passed %d tests%nfigure tests-skipped %d tests%nfigure tests-failed %d tests%n",
            all[0], all[1], all[2]);
        return all[2] == 0 ? 0 : 1;
    }

    private int[] count(String type) {
        return counts.computeIfAbsent(type, unseen -> new int[3]);
    }

    private void keep(Throwable thrown) {
        if (thrown != null) {
            try (PrintWriter out = new PrintWriter(Files.newBufferedWriter(Main.work().resolve("failure")))) {
                thrown.printStackTrace(out);
            } catch (IOException unwritten) {
                throw new IllegalStateException(unwritten);
            }
        }
    }

    private void say(String name, String verdict, String why) {
        facts.printf("check %s %s %s%n", name, verdict, why);
        facts.flush();
    }

    private static String name(MethodSource method) {
        return method.getClassName() + "#" + method.getMethodName();
    }

    /** Of a test that runs several times: which time, and with what. */
    private static String invocation(TestIdentifier test) {
        return test.getUniqueIdObject().getLastSegment().getType().equals("test-template-invocation")
            ? "[" + test.getUniqueIdObject().getLastSegment().getValue().substring(1) + "]" : "";
    }

    /** What was thrown, and what it began with. */
    private static String oneLine(Throwable thrown) {
        Throwable first = thrown;
        while (first != null && first.getCause() != null) {
            first = first.getCause();
        }
        String text = (thrown + (first == thrown ? "" : " <- " + first)).replaceAll("\\s+", " ");
        return text.substring(0, Math.min(text.length(), 400));
    }
}
