import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's command-line tools one after the other in one process, for each would start a Java of its own.
 *
 * <p>A line of its input is a class and its arguments, then what the tool reads, each in base64 and
 * separated by spaces; the answer is a line with all that the tool printed, its exit status, and its
 * standard output alone. The texts are in base64.
 */
public final class Tools {
    private static final class Ended extends RuntimeException {
    }

    /** A tool may catch {@link Ended} and exit again, so only the first status counts. */
    private static final List<Integer> STATUSES = new ArrayList<>();

    private static final List<Runnable> HOOKS = new ArrayList<>();

    private static void end(int status, String message) {
        STATUSES.add(status);
        throw new Ended();
    }

    public static void main(String[] unused) throws Exception {
        Exit.setExitProcedure(Tools::end);
        Exit.setHaltProcedure(Tools::end);
        Exit.setShutdownHookAdder((name, hook) -> HOOKS.add(hook));
        PrintStream answers = System.out;
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = requests.readLine(); line != null; line = requests.readLine()) {
            String[] words = Arrays.stream(line.split(" ", -1)).map(Tools::decoded).toArray(String[]::new);
            answers.println(run(words[0], Arrays.copyOfRange(words, 1, words.length - 1), words[words.length - 1]));
            answers.flush();
        }
    }

    private static String decoded(String word) {
        return new String(Base64.getDecoder().decode(word), StandardCharsets.UTF_8);
    }

    private static String run(String tool, String[] arguments, String given) throws Exception {
        ByteArrayOutputStream printed = new ByteArrayOutputStream();
        PrintStream output = new PrintStream(printed, true, StandardCharsets.UTF_8);
        ByteArrayOutputStream standard = new ByteArrayOutputStream();
        System.setOut(new PrintStream(new OutputStream() {
            @Override
            public void write(int value) {
                printed.write(value);
                standard.write(value);
            }
        }, true, StandardCharsets.UTF_8));
        STATUSES.clear();
        HOOKS.clear();
        System.setErr(output);
        System.setIn(new ByteArrayInputStream(given.getBytes(StandardCharsets.UTF_8)));
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) arguments);
        } catch (java.lang.reflect.InvocationTargetException error) {
            if (!(error.getCause() instanceof Ended)) {
                error.getCause().printStackTrace(output);
                STATUSES.add(1);
            }
        }
        STATUSES.add(0);
        HOOKS.forEach(Runnable::run);
        Base64.Encoder base64 = Base64.getEncoder();
        return base64.encodeToString(printed.toByteArray()) + " " + STATUSES.get(0) + " "
            + base64.encodeToString(standard.toByteArray());
    }
}
