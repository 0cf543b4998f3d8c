package shim;

import java.net.InetSocketAddress;
import java.util.concurrent.atomic.AtomicInteger;

/** Chooses ports below the ephemeral range, so that no client takes one while its node is down. */
public final class Ports {
    private static final int FIRST = 13_000;
    private static final int COUNT = 16_000;
    private static final AtomicInteger USED = new AtomicInteger();

    /** Replaces port 0. */
    public static InetSocketAddress assign(InetSocketAddress address) {
        return address.getPort() == 0
            ? new InetSocketAddress(address.getAddress(), next()) : address;
    }

    /** The port is free, because this JVM has a network namespace of its own. */
    static int next() {
        return FIRST + USED.getAndIncrement() % COUNT;
    }
}
