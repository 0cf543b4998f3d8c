import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.DescribeClusterOptions;
import org.apache.kafka.clients.admin.FinalizedVersionRange;
import org.apache.kafka.clients.admin.NewPartitionReassignment;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.PartitionReassignment;
import org.apache.kafka.clients.admin.QuorumInfo;
import org.apache.kafka.clients.admin.RaftVoterEndpoint;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.BrokerIdNotRegisteredException;
import org.apache.kafka.common.errors.DuplicateVoterException;
import org.apache.kafka.common.errors.NoReassignmentInProgressException;
import org.apache.kafka.common.errors.VoterNotFoundException;

/**
 * Voters, replicas and brokers that come and go, as the Java Admin sees to it. Arguments: nodes 1,
 * 2 and 3, of which the last one does not vote yet, and the id of a broker that is dead.
 */
final class Nodes {
    private static final List<Integer> ALL = List.of(1, 2, 3);
    private static final TopicPartition MOVED = new TopicPartition("moved", 0);

    private final Broker broker;
    private final Admin admin;
    private final int dead;

    private Nodes(Broker broker, Admin admin, int dead) {
        this.broker = broker;
        this.admin = admin;
        this.dead = dead;
    }

    public static void main(String[] arguments) throws Exception {
        Broker broker = new Broker(arguments[0]);
        try (Admin admin = broker.admin()) {
            Nodes suite = new Nodes(broker, admin, Integer.parseInt(arguments[1]));
            suite.newVoter();
            suite.removedLeader();
            suite.moves();
            suite.directories();
            suite.deadBroker();
        }
    }

    private QuorumInfo quorum() throws Exception {
        return admin.describeMetadataQuorum().quorumInfo().get();
    }

    private List<Integer> voters() throws Exception {
        return quorum().voters().stream().map(it -> it.replicaId()).sorted().toList();
    }

    /** The directory of a node, be it a voter or not. */
    private Uuid directory(int id) throws Exception {
        QuorumInfo quorum = quorum();
        return Stream.concat(quorum.voters().stream(), quorum.observers().stream())
            .filter(it -> it.replicaId() == id).findFirst().orElseThrow().replicaDirectoryId();
    }

    /** Lets a node vote that listens there for clients as well. */
    private Object add(int id, Uuid directory) throws Exception {
        String[] place = broker.addresses().get(id - 1).split(":");
        RaftVoterEndpoint endpoint =
            new RaftVoterEndpoint("PLAINTEXT", place[0], Integer.parseInt(place[1]));
        return admin.addRaftVoter(id, directory, Set.of(endpoint)).all().get();
    }

    /**
     * Changes the voters. An attempt that fails can still take effect, and a retry then gets
     * {@code alreadyApplied}, so the caller must check the voters.
     */
    private static void change(Class<?> alreadyApplied, Callable<?> call) throws Exception {
        try {
            Check.once(call);
        } catch (ExecutionException error) {
            if (!alreadyApplied.isInstance(error.getCause())) {
                throw error;
            }
            System.out.println("the change may be applied already: " + error.getCause());
        }
    }

    private void newVoter() throws Exception {
        Uuid directory = directory(3);
        // Refused until it has caught up.
        change(DuplicateVoterException.class, () -> add(3, directory));
        Check.comes("a node is let in to the quorum", ALL, this::voters);
        Check.same("with the place where others ask for its vote", broker.addresses().get(2),
            quorum().nodes().get(3).endpoints().stream()
                .map(it -> it.host() + ":" + it.port()).collect(Collectors.joining()));
        Check.fails("none votes twice", DuplicateVoterException.class, () -> add(3, directory));
        Check.fails("a voter is removed with its directory only", VoterNotFoundException.class,
            () -> admin.removeRaftVoter(3, Uuid.randomUuid()).all().get());
        FinalizedVersionRange level = admin.describeFeatures().featureMetadata().get()
            .finalizedFeatures().get("kraft.version");
        Check.that("voters that change take level 1 of kraft.version",
            level != null && level.maxVersionLevel() == 1, level);
    }

    private void removedLeader() throws Exception {
        int leader = quorum().leaderId();
        Uuid directory = directory(leader);
        List<Integer> others = ALL.stream().filter(id -> id != leader).toList();
        change(VoterNotFoundException.class,
            () -> admin.removeRaftVoter(leader, directory).all().get());
        Check.comes("the quorum's leader is taken out", others, this::voters);
        Check.comes("and another one leads", true, () -> others.contains(quorum().leaderId()));
        change(DuplicateVoterException.class, () -> add(leader, directory));
        Check.comes("it may vote again", ALL, this::voters);
    }

    private Object move(Optional<NewPartitionReassignment> target) throws Exception {
        return admin.alterPartitionReassignments(Map.of(MOVED, target)).all().get();
    }

    private static Optional<NewPartitionReassignment> to(Integer... brokers) {
        return Optional.of(new NewPartitionReassignment(List.of(brokers)));
    }

    /** All replicas of the partition, those that it gets and those that it loses. */
    private String moving() throws Exception {
        PartitionReassignment found =
            admin.listPartitionReassignments().reassignments().get().get(MOVED);
        return found == null ? "it does not move"
            : found.replicas() + " " + found.addingReplicas() + " " + found.removingReplicas();
    }

    private List<Integer> replicas() throws Exception {
        return admin.describeTopics(List.of(MOVED.topic())).allTopicNames().get()
            .get(MOVED.topic()).partitions().get(0).replicas().stream().map(Node::id).toList();
    }

    private void moves() throws Exception {
        Map<Integer, List<Integer>> first = Map.of(0, List.of(1, 2));
        admin.createTopics(List.of(new NewTopic(MOVED.topic(), first))).all().get();
        try (KafkaProducer<String, String> producer = broker.producer(Map.of())) {
            producer.send(new ProducerRecord<>(MOVED.topic(), 0, null, "kept")).get();
        }
        move(to(1, dead));
        Check.comes("a move waits for a dead broker",
            "[1, " + dead + ", 2] [" + dead + "] [2]", this::moving);
        move(Optional.empty());
        Check.comes("it is given up", "it does not move", this::moving);
        Check.comes("and replicas are where they were", List.of(1, 2), this::replicas);
        Check.fails("there is no move to give up", NoReassignmentInProgressException.class,
            () -> move(Optional.empty()));
        move(to(3, 1));
        Check.comes("a replica moves", List.of(3, 1), this::replicas);
        admin.electLeaders(ElectionType.PREFERRED, Set.of(MOVED)).all().get();
        Check.comes("to a broker that is elected", 3, () -> broker.leader(MOVED.topic(), 0).id());
        Check.same("with what was written before", List.of("kept"),
            Broker.values(broker.read(MOVED, 1)));
    }

    /** Where a broker keeps its replica; null where it has none. */
    private String directoryOfReplica(int id) throws Exception {
        TopicPartitionReplica replica = new TopicPartitionReplica(MOVED.topic(), 0, id);
        return admin.describeReplicaLogDirs(List.of(replica)).all().get().get(replica)
            .getCurrentReplicaLogDir();
    }

    private void directories() throws Exception {
        String directory = directoryOfReplica(3);
        Check.that("a replica is in the directory that its broker names",
            directory != null && Files.isDirectory(Path.of(directory, MOVED.toString())),
            directory);
        Check.comes("one that moved away is in none", null, () -> directoryOfReplica(2));
        Map<TopicPartitionReplica, String> wanted =
            Map.of(new TopicPartitionReplica(MOVED.topic(), 0, 3), directory);
        Check.comes("it may be told to stay there", null,
            () -> admin.alterReplicaLogDirs(wanted).all().get());
    }

    /** The brokers that are known, and whether each is fenced. */
    private Map<Integer, Boolean> brokers() throws Exception {
        DescribeClusterOptions options = new DescribeClusterOptions().includeFencedBrokers(true);
        return admin.describeCluster(options).nodes().get().stream()
            .collect(Collectors.toMap(Node::id, Node::isFenced));
    }

    private void deadBroker() throws Exception {
        Check.comes("a dead broker is fenced", Map.of(1, false, 2, false, 3, false, dead, true),
            this::brokers);
        admin.unregisterBroker(dead).all().get();
        Check.comes("it is forgotten", Map.of(1, false, 2, false, 3, false), this::brokers);
        Check.fails("and unknown from then on", BrokerIdNotRegisteredException.class,
            () -> admin.unregisterBroker(dead).all().get());
    }
}
