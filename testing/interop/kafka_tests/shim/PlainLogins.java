package shim;

import java.util.Map;
import java.util.Properties;
import java.util.Set;

/** Gives the same principals a password, in the classes that use Kerberos only to log in. */
public final class PlainLogins {
    /** The password of every user. */
    public static final String PASSWORD = "test";
    /** The passwords by the short name of each Kerberos principal. */
    public static final Map<String, String> USERS =
        Map.of("kafka", PASSWORD, "client", PASSWORD, "client2", PASSWORD);

    private static final Set<String> CLASSES = Set.of(
        "SaslPlaintextConsumerTest", "SaslSslAdminIntegrationTest", "SaslSslConsumerTest",
        "UserQuotaTest");

    private static volatile boolean isActive;

    /** Notes the test that sets up SASL, or null when it has ended. */
    public static void select(Object test) {
        isActive = test != null && CLASSES.contains(test.getClass().getSimpleName());
    }

    /** Returns whether the running test logs in with PLAIN instead of Kerberos. */
    public static boolean isActive() {
        return isActive;
    }

    /** Changes the mechanism in the settings of a client or a server. */
    public static void configure(Properties settings) {
        if (isActive) {
            settings.put("sasl.mechanism", "PLAIN");
            settings.put("sasl.enabled.mechanisms", "PLAIN");
            settings.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
    }
}
