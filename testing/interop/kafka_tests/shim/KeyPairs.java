package shim;

import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.NoSuchAlgorithmException;
import java.util.HashMap;
import java.util.Map;

/** Reuses key pairs between cases, because generating them costs more than most tests. */
public final class KeyPairs {
    private static final Map<String, KeyPair> PAIRS = new HashMap<>();
    private static int used;

    /** Returns a pair that the current case has not yet used. */
    public static synchronized KeyPair next(String algorithm) throws NoSuchAlgorithmException {
        String slot = algorithm + used++;
        if (!PAIRS.containsKey(slot)) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance(algorithm);
            generator.initialize(algorithm.equals("EC") ? 256 : 2048);
            PAIRS.put(slot, generator.generateKeyPair());
        }
        return PAIRS.get(slot);
    }

    static synchronized void release() {
        used = 0;
    }
}
