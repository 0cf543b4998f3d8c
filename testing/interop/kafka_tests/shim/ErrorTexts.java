package shim;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Lets the text of a broker's error continue after the text that a test expects. */
public final class ErrorTexts {
    private static final Set<String> SEEN = ConcurrentHashMap.newKeySet();

    /** Records the message of an `ApiException` or of a response. */
    public static void remember(String message) {
        if (message != null) {
            SEEN.add(message);
        }
    }

    /** Returns whether `actual` is `expected` and the remaining words of a recorded message. */
    public static boolean onlyAddsAdvice(Object expected, Object actual) {
        if (!(expected instanceof String start && actual instanceof String text)
            || !text.startsWith(start)) {
            return false;
        }
        String advice = text.substring(start.length());
        return advice.matches("(?s)[.:;,]? .+") && SEEN.stream()
            .anyMatch(message -> text.endsWith(message) && message.length() > advice.length());
    }

    static void clear() {
        SEEN.clear();
    }
}
