package org.apache.kafka.common.utils;

/** Where the file connectors of Kafka 4.3.1 look for their version. Kafka 4.4 has moved it. */
public final class AppInfoParser {
    private AppInfoParser() {}

    public static String getVersion() {
        return "4.3.1";
    }
}
