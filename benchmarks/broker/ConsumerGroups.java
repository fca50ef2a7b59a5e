import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.tools.ConsumerPerformance;

/**
 * Runs kafka-consumer-perf-test for each group at once. With a JVM for each, the compilers would occupy the cores.
 *
 * <p>Arguments: GROUP[,GROUP...] OPTION...
 */
public class ConsumerGroups {
    public static void main(String[] arguments) {
        for (String group : arguments[0].split(",")) {
            List<String> options = new ArrayList<>(List.of(arguments).subList(1, arguments.length));
            options.addAll(List.of("--group", group, "--command-property", "client.id=" + group));
            new Thread(() -> ConsumerPerformance.main(options.toArray(String[]::new))).start();
        }
    }
}
