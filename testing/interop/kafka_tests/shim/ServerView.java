package shim;

import java.io.File;
import java.util.Map;
import java.util.function.Function;
import java.util.stream.Collectors;
import javassist.util.proxy.Proxy;
import kafka.cluster.Partition;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.image.TopicImage;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.storage.internals.log.UnifiedLog;

/** Responds from a node's metadata to the calls by which tests wait for a change to arrive. */
record ServerView(Node node) implements Call.Responder {
    @Override
    public Object respond(Call call) throws Exception {
        Object argument = call.arguments().length == 0 ? null : call.arguments()[0];
        return switch (call.method()) {
            case "socketServer", "dataPlaneRequestProcessor", "raftManager", "raftLog",
                "lifecycleManager", "controller", "groupCoordinator", "transactionCoordinator",
                "replicaManager", "logManager", "registrationsPublisher", "tokenCache" ->
                Call.proxy(call.result(), this);
            case "loader" -> node.isAlive() ? Call.proxy(call.result(), this) : null;
            case "config" -> node.config();
            case "clusterId" -> node.clusterId();
            case "brokerId", "localBrokerId" -> node.id();
            case "isShutdown" -> node.brokerState() != BrokerState.RUNNING;
            case "brokerState" -> node.brokerState();
            case "boundPort" -> node.port(((ListenerName) argument).value());
            case "liveLogDirs" -> node.config().logDirs().stream().map(File::new).toList();
            case "metadataCache" -> metadataCache();
            case "lastAppliedOffset" -> node.image().offset();
            case "endOffset" -> new LogOffsetMetadata(node.image().offset() + 1);
            case "latestSnapshotId" -> new SnapshotFiles(node).latestId();
            case "latestSnapshot" -> new SnapshotFiles(node).openLatest();
            case "brokerEpoch" -> node.image().cluster().broker(node.id()).epoch();
            case "controllers" -> node.image().cluster().controllers();
            case "isActive" -> node.isActiveController();
            case "isConsumerGroupProtocolEnabled" ->
                node.image().features().finalizedVersions().containsKey("group.version");
            case "waitForReadyBrokers" -> {
                node.await(() -> node.image().cluster().brokers().values().stream()
                    .filter(broker -> !broker.fenced()).count() >= (int) argument);
                yield null;
            }
            case "findAllTopicIds" -> mapTopics(TopicImage::id);
            case "findTopicIds" -> mapTopics(topic -> ResultOrError.of(topic.id()));
            case "groupMetadataTopicConfigs", "transactionTopicConfigs",
                "transactionStateTopicConfigs" ->
                Map.of("cleanup.policy", "compact", "segment.bytes", "104857600");
            case "onlinePartition" -> ReplicaView.of(node, argument, Partition.class);
            case "localLog", "getLog", "localLogOrException" ->
                ReplicaView.of(node, argument, UnifiedLog.class);
            case "authorizerPlugin" -> authorizer();
            case "tokens" -> node.image().delegationTokens().tokens().values().stream()
                .map(token -> token.tokenInformation()).toList();
            case "credentialProvider" -> credentials();
            default -> throw call.unavailable();
        };
    }

    /** Tests keep the cache and poll it, so each call reads the latest image. */
    private Object metadataCache() {
        var cache = new KRaftMetadataCache(node.id(), () -> KRaftVersion.KRAFT_VERSION_0);
        Proxy proxy = (Proxy) Call.proxy(KRaftMetadataCache.class, this);
        proxy.setHandler((self, method, original, arguments) -> {
            cache.setImage(node.image());
            return method.invoke(cache, arguments);
        });
        return proxy;
    }

    private Map<String, Object> mapTopics(Function<TopicImage, Object> value) {
        return node.image().topics().topicsByName().values().stream()
            .collect(Collectors.toMap(TopicImage::name, value));
    }

    private Object authorizer() {
        String key = "authorizer.class.name";
        Object authorizer = Call.proxy(Authorizer.class, new AuthorizerView(node));
        return node.config().originals().getOrDefault(key, "").equals("")
            ? null : Plugin.wrapInstance(authorizer, null, key);
    }

    private CredentialProvider credentials() {
        var provider = new CredentialProvider(ScramMechanism.mechanismNames(), null);
        node.image().scram().mechanisms().forEach((mechanism, users) -> users.forEach(
            (user, data) -> provider.updateCredential(mechanism, user, data.toCredential())));
        return provider;
    }
}
