package shim;

import java.time.Duration;
import java.util.List;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.SharedServer;
import org.apache.kafka.common.test.KafkaClusterTestKit;
import org.apache.kafka.common.test.TestKitNodes;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.common.Feature;

/** The entry points that the patched servers and harnesses call. */
public final class Hooks {
    /** Replaces a method of a server. */
    public static Object call(
        SharedServer shared, Object server, String method, Class<?> result, Object[] arguments
    ) throws Exception {
        if (method.equals("metrics") && caller().getMethodName().equals("<init>")) {
            return shared.metrics();
        }
        Node node = Node.of(shared);
        switch (method) {
            case "startup" -> node.start(server);
            case "shutdown" -> node.stop(server, List.of(arguments).contains(Duration.ZERO));
            case "awaitShutdown" -> { }
            default -> {
                Call call = new Call(server.getClass(), method, result, arguments);
                return call.convert(new ServerView(node).respond(call));
            }
        }
        return null;
    }

    /** Ends a cluster. If its files are to be deleted, a controlled shutdown only costs time. */
    public static void close(KafkaClusterTestKit kit, boolean deletes) throws InterruptedException {
        for (BrokerServer broker : kit.brokers().values()) {
            Node.of(broker.sharedServer()).terminate(deletes);
        }
        for (ControllerServer controller : kit.controllers().values()) {
            Node.of(controller.sharedServer()).terminate(deletes);
        }
    }

    /** Formats with the feature levels that Kafka 4.3 passes to its controller only in memory. */
    public static void setFeatures(Formatter formatter, TestKitNodes nodes) {
        for (Feature feature : Feature.PRODUCTION_FEATURES) {
            if (feature != Feature.KRAFT_VERSION) {
                String name = feature.featureName();
                formatter.setFeatureLevel(name, nodes.bootstrapMetadata().featureLevel(name));
            }
        }
    }

    /** Fails a test that would wait in vain for a broker's metric in this JVM. */
    public static void rejectReadOfMetrics() {
        StackWalker.StackFrame caller = caller();
        if (Catalog.isInTestJar(caller.getClassName())
            && !caller.getMethodName().matches(".*(clear|clean|remove|tearDown).*")) {
            throw new Unavailable("internals: KafkaYammerMetrics");
        }
    }

    /** Returns the frame that called the patched method. */
    private static StackWalker.StackFrame caller() {
        return StackWalker.getInstance().walk(frames -> frames.skip(3).findFirst()).orElseThrow();
    }
}
