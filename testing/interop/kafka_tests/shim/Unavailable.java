package shim;

/** A test needs a part of Kafka's JVM. It is an error, so that no retry loop waits for it. */
final class Unavailable extends Error {
    private static final long serialVersionUID = 1;

    Unavailable(String need) {
        super("The test needs " + need);
    }
}
