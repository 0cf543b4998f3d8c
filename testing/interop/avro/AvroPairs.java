import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.Writer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import org.apache.avro.Schema;

/**
 * Compares Milena with Avro's library on random pairs of schemas: which are valid, how they are
 * printed, and why they are incompatible in each direction.
 *
 * <p>The argument is `crates/schemas/examples/avro_pairs.rs`. AVRO_SEED selects the pairs, and
 * AVRO_PAIRS is the number of pairs in which both schemas are valid.
 */
public final class AvroPairs {
    private static final ObjectMapper MAPPER = new ObjectMapper();
    private static final int MAX_PRINTED_DIFFERENCES = 10;
    private static final String PAIRS = "pairs of valid schemas";

    /** The texts of two schemas, each after those of its references. */
    private record Pair(List<String> older, List<String> newer) { }

    private final Map<String, Integer> counts = new TreeMap<>();
    private int differences;

    private AvroPairs() { }

    public static void main(String[] arguments) throws IOException {
        long seed = Long.parseLong(System.getenv().getOrDefault("AVRO_SEED", "1"));
        int pairs = Integer.parseInt(System.getenv().getOrDefault("AVRO_PAIRS", "100000"));
        Process milena =
            new ProcessBuilder(arguments).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        AvroPairs run = new AvroPairs();
        Dice dice = new Dice(seed);
        try (Writer requests = milena.outputWriter(StandardCharsets.UTF_8);
            BufferedReader responses = milena.inputReader(StandardCharsets.UTF_8)) {
            while (run.counts.getOrDefault(PAIRS, 0) < pairs) {
                Pair pair = generate(dice);
                String request =
                    MAPPER.writeValueAsString(Map.of("old", pair.older(), "new", pair.newer()));
                requests.append(request).append('\n').flush();
                String response = Objects.requireNonNull(responses.readLine(), request);
                run.comparePair(pair, MAPPER.readTree(response));
            }
        }
        run.counts.forEach((what, count) -> System.out.printf("%8d %s%n", count, what));
        if (run.differences > 0) {
            System.out.printf("FAILED: %d differences with AVRO_SEED=%d%n", run.differences, seed);
            System.exit(1);
        }
        System.out.printf("ok: Avro's library agrees on %d pairs with AVRO_SEED=%d%n", pairs, seed);
    }

    private static Pair generate(Dice dice) {
        RandomJson json = new RandomJson(dice);
        RandomSchemas schemas = new RandomSchemas(dice, json);
        Mutator mutator = new Mutator(dice, json, schemas);
        List<JsonNode> trees = new ArrayList<>();
        for (int left = dice.oneIn(5) ? 1 + dice.below(2) : 0; left > 0; left--) {
            trees.add(schemas.reference());
        }
        trees.add(mutator.mutate(schemas.schema(), dice.oneIn(4) ? 2 : 0));
        Pair pair = new Pair(new ArrayList<>(), new ArrayList<>());
        int changed = dice.oneIn(3) ? dice.below(trees.size()) : trees.size() - 1;
        for (int index = 0; index < trees.size(); index++) {
            JsonNode tree = trees.get(index);
            String text =
                json.write(index == changed ? mutator.mutate(tree, 1 + dice.below(3)) : tree);
            pair.older().add(json.write(tree));
            pair.newer().add(dice.oneIn(60) ? json.damage(text) : text);
        }
        return pair;
    }

    private void comparePair(Pair pair, JsonNode response) {
        Schema older = compareSchema(pair.older(), response.get("old"));
        Schema newer = compareSchema(pair.newer(), response.get("new"));
        if (older != null && newer != null) {
            count(PAIRS);
            compareCheck("backward", AvroLibrary.incompatibilities(newer, older), pair, response);
            compareCheck("forward", AvroLibrary.incompatibilities(older, newer), pair, response);
        }
    }

    private void compareCheck(String direction, Set<String> expected, Pair pair,
        JsonNode response) {
        Set<String> kinds = new TreeSet<>();
        response.path(direction).forEach(kind -> kinds.add(kind.asText()));
        expect(direction, expected, kinds, pair);
        count("checks " + direction + (expected.isEmpty() ? ", compatible" : ", incompatible"));
        expected.forEach(kind -> count("checks with " + kind));
    }

    /** Returns the library's schema, or null if it is not valid. */
    private Schema compareSchema(List<String> texts, JsonNode result) {
        AvroLibrary.Parsed parsed;
        try {
            parsed = AvroLibrary.parse(texts);
        } catch (RuntimeException error) {
            count("schemas that are invalid");
            expectSameVerdict("validity", error.toString(), result.path("error"), texts);
            return null;
        }
        // Milena rejects what it could not read back, although the library accepts it.
        if (!parsed.text().equals(reprint(parsed.text(), texts))) {
            count("schemas whose printed text the library cannot read back");
            expectSameVerdict("validity", "cannot read " + parsed.text(), result.path("error"),
                texts);
            return null;
        }
        count("schemas that are valid");
        expectSameVerdict("validity", null, result.path("error"), texts);
        if (result.has("error")) {
            return null;
        }
        expect("text", parsed.text(), result.get("text").asText(), texts);
        expect("resolved text", parsed.schema().toString(), result.get("resolved").asText(), texts);
        compareNormalized(result.get("normalized").asText(), texts);
        String error = AvroLibrary.errorIfNew(texts);
        if (error != null && error.contains("Schema fields not set yet")) {
            count("schemas with a recursive default that the library cannot validate");
        } else {
            count(error == null
                ? "schemas that are valid as new ones" : "schemas that are valid only if stored");
            expectSameVerdict("validity as a new schema", error, result.get("error_if_new"), texts);
        }
        return parsed.schema();
    }

    /** The library has no normal form, but it must print Milena's without a change. */
    private void compareNormalized(String normalized, List<String> texts) {
        // Normalizing creates doubles that Java prints with needless digits before version 19.
        if (Runtime.version().feature() >= 19 || !normalized.matches("(?s).*\\dE\\d.*")) {
            expect("normalized text", reprint(normalized, texts), normalized, texts);
        }
    }

    /** Parses and prints a text in place of the last of some texts. */
    private static String reprint(String text, List<String> texts) {
        List<String> replaced = new ArrayList<>(texts);
        replaced.set(texts.size() - 1, text);
        try {
            return AvroLibrary.parse(replaced).text();
        } catch (RuntimeException error) {
            return error.toString();
        }
    }

    private void expectSameVerdict(String what, String expectedError, JsonNode error,
        Object input) {
        if ((expectedError != null) != error.isTextual()) {
            expect(what, Objects.toString(expectedError, "valid"), error.asText("valid"), input);
        }
    }

    private void expect(String what, Object expected, Object actual, Object input) {
        if (!expected.equals(actual) && ++differences <= MAX_PRINTED_DIFFERENCES) {
            System.out.printf("%s differs for %s%n  Avro:   %s%n  Milena: %s%n", what, input,
                expected, actual);
        }
    }

    private void count(String what) {
        counts.merge(what, 1, Integer::sum);
    }
}
