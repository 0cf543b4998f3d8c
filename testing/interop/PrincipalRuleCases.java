import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Random;
import java.util.Set;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/**
 * Generates values of ssl.principal.mapping.rules and subjects, and prints how Kafka maps them.
 *
 * <p>Each line is [RULES, [[SUBJECT, NAME], ...]]. NAME is null if Kafka gives none, and the list
 * is null if Kafka rejects the rules. With Kafka's jars on the class path, {@code java
 * PrincipalRuleCases.java 1 1000} (seed and count) prints
 * foundation/auth/tests/fixtures/principal-rules.jsonl.
 */
public final class PrincipalRuleCases {
    /** Expressions for one character, each followed by characters to try on it. */
    private static final String[][] ATOMS = {
        {"a", "aA"}, {"b", "b"}, {"a", "a"}, {"K", "Kk\u212a"}, {",", ","}, {"=", "="},
        {".", "ab,\u00e9"}, {".", "ab"}, {"[^,]", "ab=\n"}, {"[ab]", "abB"}, {"\\w", "a_1\u00e9"},
        {"\\W", ",-\u00e9"}, {"\\d", "12\u0663"}, {"\\D", "a,"}, {"\\s", " \t\u00a0"},
        {"\\S", "ab"}, {"\\h", " \u00a0"}, {"\\v", "\n\u2028"}, {"[\\w-.]", "a-."},
        {"[a-c&&[^b]]", "acb"}, {"[^a-c[x]]", "dxA"}, {"[]a-]", "]a-"}, {"[a-z&&b-d]", "bcC"},
        {"[\\Q^]\\E1]", "^]1"}, {"[[:alpha:]]", "a:b"}, {"[+--~]", ",~"}, {"[a&b|]", "&|"},
        {"\\p{Alpha}", "aZ\u00e9"}, {"\\p{Lower}", "aA"}, {"\\P{Upper}", "aA"},
        {"\\p{Punct}", "$,_"}, {"\\pL", "a\u00e9"}, {"\\p{Lu}", "A\u00c9a"}, {"\\p{IsNd}", "1"},
        {"\\.", "."}, {"\\/", "/"}, {"\\@", "@"}, {"\\\\", "\\"}, {"\\<", "<"}, {"\\x61", "aA"},
        {"\\u00e9", "\u00e9\u00c9"}, {"\\0141", "a"}, {"\\Q.\\E", ".a"}, {"\u00df", "\u00df"},
        {"]", "]"}, {"}", "}"}, {"#", "#"}, {" ", " "},
    };
    private static final String[] ASSERTIONS = {
        "^", "$", "\\b", "\\B", "\\A", "\\z", "\\Z", "(?i)", "(?i)", "(?-i)", "(?s)", "(?m)",
        "(?!admin)", "(?!b)", "(?<!b)", "(?<=a|,)", "(?=.*a)", "(?<![,=]b)", "\\1", "\\k<g1>",
    };
    private static final String[] QUANTIFIERS = {"?", "*", "+", "+", "{2}", "{1,2}", "{0,}"};
    private static final String[] LITERALS = {
        "x", "\\@", "@", "\\/", "\\$", "\\\\", "0", "$0", ",",
    };
    private static final String[] NOISE = {
        "a", "b", "A", ",", "\n", "\r\n", "\u0085", "\u0130", "\ud83d\ude00", "admin",
    };
    private static final String SYNTAX = "()[]{}\\/^$&-|?*+,<>!19QEuxRp \n";
    private static final int SAMPLES = 4;

    private final Random random;
    private int groups;

    /** An expression, and texts that are likely to match it. */
    private record Piece(String expression, List<String> samples) { }

    private PrincipalRuleCases(long seed) {
        random = new Random(seed);
    }

    /** Prints the cases for a seed and a count. */
    public static void main(String[] arguments) throws IOException {
        var cases = new PrincipalRuleCases(Long.parseLong(arguments[0]));
        var json = JsonMapper.builder().enable(JsonWriteFeature.ESCAPE_NON_ASCII).build();
        for (int left = Integer.parseInt(arguments[1]); left > 0; left--) {
            Set<String> subjects = new LinkedHashSet<>();
            String rules = cases.rules(subjects);
            System.out.println(json.writeValueAsString(Arrays.asList(rules, map(rules, subjects))));
        }
    }

    private static List<List<String>> map(String rules, Set<String> subjects) {
        SslPrincipalMapper mapper;
        try {
            mapper = SslPrincipalMapper.fromRules(rules);
        } catch (RuntimeException rejected) {
            return null;
        }
        List<List<String>> names = new ArrayList<>();
        for (String subject : subjects) {
            String name;
            try {
                // UTF-8 cannot carry half of a surrogate pair.
                name = new String(mapper.getName(subject).getBytes("UTF-8"), "UTF-8");
            } catch (IOException | RuntimeException unmapped) {
                name = null;
            }
            names.add(Arrays.asList(subject, name));
        }
        return names;
    }

    private String rules(Set<String> subjects) {
        String rules = rule(subjects);
        if (oneIn(8)) {
            rules += pick(",", " , ", ",\n", ",,") + rule(subjects);
        }
        if (oneIn(5)) {
            rules += pick(",DEFAULT", ", DEFAULT ", ",");
        }
        if (oneIn(6)) {
            rules = insert(rules, String.valueOf(SYNTAX.charAt(random.nextInt(SYNTAX.length()))));
        }
        return rules;
    }

    private String rule(Set<String> subjects) {
        groups = 0;
        Piece body = alternatives(0);
        String[] frame =
            pick("^CN=|$", "CN=|", "|", "^CN=|.*$", "^.*?|$", "(?i)cn=|").split("\\|", 2);
        for (String sample : body.samples()) {
            String subject = (frame[0].endsWith("=") ? "CN=" : "") + sample;
            boolean hasNoise = oneIn(4) && subject.length() < 40;
            subjects.add(hasNoise ? insert(subject, pick(NOISE)) : subject);
        }
        var replacement = new StringBuilder();
        for (int left = 1 + random.nextInt(3); left > 0; left--) {
            int group = 1 + random.nextInt(Math.max(groups, 1));
            String reference = group % 2 == 1 && oneIn(2) ? "${g" + group + "}" : "$" + group;
            replacement.append(groups == 0 || oneIn(4) ? pick(LITERALS) : reference);
        }
        return "RULE:" + frame[0] + body.expression() + frame[1] + "/" + replacement + "/"
            + pick("", "", "L", "U");
    }

    private Piece alternatives(int depth) {
        Piece first = sequence(depth);
        if (!oneIn(4)) {
            return first;
        }
        Piece second = oneIn(8) ? constant("") : sequence(depth);
        List<String> samples = new ArrayList<>();
        for (int index = 0; index < SAMPLES; index++) {
            samples.add((oneIn(2) ? first : second).samples().get(index));
        }
        return new Piece(first.expression() + "|" + second.expression(), samples);
    }

    private Piece sequence(int depth) {
        Piece all = constant("");
        for (int left = 1 + random.nextInt(3); left > 0; left--) {
            Piece next = oneIn(8) ? constant(pick(ASSERTIONS)) : quantified(depth);
            List<String> samples = new ArrayList<>();
            for (int index = 0; index < SAMPLES; index++) {
                samples.add(all.samples().get(index) + next.samples().get(index));
            }
            all = new Piece(all.expression() + next.expression(), samples);
        }
        return all;
    }

    private Piece quantified(int depth) {
        boolean isGroup = depth < 3 && oneIn(2 + 2 * depth);
        Piece atom = isGroup ? group(depth) : atom();
        if (!oneIn(isGroup ? 4 : 2)) {
            return atom;
        }
        String quantifier = pick(QUANTIFIERS);
        List<String> samples = new ArrayList<>();
        for (int index = 0; index < SAMPLES; index++) {
            var sample = new StringBuilder();
            int count = quantifier.equals("?") ? random.nextInt(2) : 1 + random.nextInt(2);
            for (int left = quantifier.equals("{2}") ? 2 : count; left > 0; left--) {
                sample.append(atom.samples().get(random.nextInt(SAMPLES)));
            }
            samples.add(sample.toString());
        }
        return new Piece(atom.expression() + quantifier + pick("", "", "", "?", "+"), samples);
    }

    private Piece group(int depth) {
        String kind = oneIn(3) ? pick("?:", "?:", "?i:", "?>", "?=", "?!") : "";
        if (kind.isEmpty() && ++groups % 2 == 1) {
            kind = "?<g" + groups + ">";
        }
        Piece inner = alternatives(depth + 1);
        String expression = "(" + kind + inner.expression() + ")";
        if (kind.equals("?=")) {
            return new Piece(expression + ".+", inner.samples());
        }
        return kind.equals("?!") ? constant(expression) : new Piece(expression, inner.samples());
    }

    private Piece atom() {
        // The first atoms overlap, which causes backtracking.
        String[] atom = ATOMS[random.nextInt(oneIn(2) ? 10 : ATOMS.length)];
        List<String> samples = new ArrayList<>();
        for (int index = 0; index < SAMPLES; index++) {
            int choice = oneIn(2) ? 0 : random.nextInt(atom[1].length());
            samples.add(String.valueOf(atom[1].charAt(choice)));
        }
        return new Piece(atom[0], samples);
    }

    private static Piece constant(String expression) {
        return new Piece(expression, List.of("", "", "", ""));
    }

    private String insert(String text, String inserted) {
        int position = random.nextInt(text.length() + 1);
        return text.substring(0, position) + inserted + text.substring(position);
    }

    private String pick(String... choices) {
        return choices[random.nextInt(choices.length)];
    }

    private boolean oneIn(int chances) {
        return random.nextInt(chances) == 0;
    }
}
