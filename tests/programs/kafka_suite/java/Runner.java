package tidings;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.PostDiscoveryFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs the test classes that run.py requests, and appends a JSON line per method to a file.
 *
 * <p>Each line of stdin is a {@link Request}. The reply is "continue", or "restart" if the class left
 * client threads behind, which would fail Kafka's checks in the next class.
 */
public final class Runner implements TestExecutionListener {
    private static final ObjectMapper JSON = new ObjectMapper();

    private final Path results;
    private final List<String> failures = new ArrayList<>();
    private int invocations;
    private long startedMs;
    private int startsBefore;
    private long connectionsBefore;

    private Runner(Path results) {
        this.results = results;
    }

    public record Request(String name, Set<String> skipped, String results, String log) {}

    public static void main(String[] arguments) throws IOException {
        KeyPool.install();
        PrintStream replies = System.out;
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = requests.readLine(); line != null; line = requests.readLine()) {
            Request request = JSON.readValue(line, Request.class);
            try (PrintStream log = new PrintStream(new FileOutputStream(request.log(), true))) {
                System.setOut(log);
                System.setErr(log);
                run(request);
                Cluster.stopAll(true);
            }
            boolean hasLeaked = Thread.getAllStackTraces().keySet().stream()
                    .anyMatch(thread -> thread.getName().matches("kafka-.*thread.*|consumer_background.*"));
            replies.println(hasLeaked ? "restart" : "continue");
        }
    }

    private static void run(Request request) {
        PostDiscoveryFilter filter = test -> FilterResult.includedIf(!(test.getSource().orElse(null)
                instanceof MethodSource method && request.skipped().contains(method.getMethodName())));
        LauncherFactory.create().execute(
                LauncherDiscoveryRequestBuilder.request()
                        .selectors(DiscoverySelectors.selectClass(request.name()))
                        .filters(filter)
                        .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                        .configurationParameter("junit.jupiter.execution.timeout.default", "180 s")
                        .build(),
                new Runner(Path.of(request.results())));
    }

    /** Whether this is a whole method, and not one invocation of a parameterized method. */
    private static boolean isMethod(TestIdentifier test) {
        return List.of("method", "test-template").contains(test.getUniqueIdObject().getLastSegment().getType());
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (test.isTest()) {
            System.out.println("=== " + test.getUniqueId());
            Cluster.isInTest = true;
        }
        if (isMethod(test)) {
            failures.clear();
            invocations = 0;
            startsBefore = Cluster.STARTS.get();
            connectionsBefore = acceptedConnections();
            startedMs = System.currentTimeMillis();
        }
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        if (result.getStatus() == TestExecutionResult.Status.FAILED) {
            StringWriter trace = new StringWriter();
            result.getThrowable().orElseThrow().printStackTrace(new PrintWriter(trace));
            failures.add(test.getDisplayName() + "\n" + trace);
            if (!(test.getSource().orElse(null) instanceof MethodSource)) {
                failures.subList(0, failures.size() - 1).clear();
                write("classSetUpOrTearDown");
            }
        }
        if (test.isTest()) {
            Cluster.isInTest = false;
            Cluster.stopAll(false);
        }
        if (test.isTest() && result.getStatus() != TestExecutionResult.Status.ABORTED) invocations++;
        if (isMethod(test) && (invocations > 0 || !failures.isEmpty())) {
            write(((MethodSource) test.getSource().orElseThrow()).getMethodName());
        }
    }

    /** Whether the method started a broker, or connected to one that its class had started. */
    private boolean hasReachedBroker() {
        return Cluster.STARTS.get() > startsBefore || Cluster.isAnyRunning() && acceptedConnections() > connectionsBefore;
    }

    /** The number of TCP connections that were accepted in this network namespace. */
    private static long acceptedConnections() {
        try {
            List<List<String>> rows = Files.readAllLines(Path.of("/proc/net/snmp")).stream()
                    .filter(line -> line.startsWith("Tcp:")).map(line -> List.of(line.split(" "))).toList();
            return Long.parseLong(rows.get(1).get(rows.get(0).indexOf("PassiveOpens")));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private void write(String method) {
        Map<String, Object> result = Map.of(
                "method", method,
                "invocations", invocations,
                "failures", failures,
                "reaches_broker", hasReachedBroker(),
                "duration_ms", System.currentTimeMillis() - startedMs);
        try {
            Files.writeString(
                    results, JSON.writeValueAsString(result) + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /**
     * Tracks the running test, and skips duplicates: Kafka runs many tests once with separate and
     * once with combined controllers, which is the same cluster here.
     */
    public static final class Hook implements ExecutionCondition {
        private static final Map<String, Boolean> IS_COMBINED = new HashMap<>();

        @Override
        public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
            Cluster.currentTest = context.getTestInstance().orElse(null);
            if (context.getDisplayName().contains("Type=Raft-")) {
                boolean isCombined = context.getDisplayName().contains("Type=Raft-Combined");
                String method = context.getRequiredTestMethod().toString();
                if (IS_COMBINED.computeIfAbsent(method, name -> isCombined) != isCombined) {
                    return ConditionEvaluationResult.disabled("the same cluster as an earlier invocation");
                }
            }
            return ConditionEvaluationResult.enabled(null);
        }
    }
}
