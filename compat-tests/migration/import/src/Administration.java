import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ListTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialDeletion;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.StringSerializer;

/** Gives a cluster something of all that its metadata can hold, and prints it. */
final class Administration {
    private static final TopicPartition TRIMMED = new TopicPartition("trimmed", 0);
    private static final ConfigResource CLUSTER = new ConfigResource(ConfigResource.Type.BROKER, "");

    private Administration() {
    }

    static void prepare(String broker, boolean hasShareGroups, boolean isKraft) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            admin.createTopics(List.of(new NewTopic("orders", 3, (short) 1).configs(Map.of("retention.ms", "-1")),
                new NewTopic("copies", 3, (short) 1), new NewTopic("trimmed", 1, (short) 1),
                new NewTopic("deleted", 1, (short) 1))).all().get();
            admin.deleteTopics(List.of("deleted")).all().get();
            // Kafka 2.8 would refuse every write with a minimum above the number of replicas.
            set(admin, CLUSTER, "min.insync.replicas", isKraft ? "2" : "1");
            for (String group : hasShareGroups ? List.of("share", "resting-share") : List.<String>of()) {
                set(admin, new ConfigResource(ConfigResource.Type.GROUP, group), "share.auto.offset.reset", "earliest");
                set(admin, new ConfigResource(ConfigResource.Type.GROUP, group), "share.isolation.level",
                    "read_committed");
            }
            var quota = new ClientQuotaAlteration.Op("producer_byte_rate", 5e7);
            admin.alterClientQuotas(List.of(
                new ClientQuotaAlteration(new ClientQuotaEntity(Map.of("user", "alice")), List.of(quota)))).all().get();
            giveAccess(admin);
            try (var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", broker),
                new StringSerializer(), new StringSerializer())) {
                for (int count = 0; count < 10; count++) {
                    producer.send(new ProducerRecord<>("trimmed", "value"));
                }
            }
            admin.deleteRecords(Map.of(TRIMMED, RecordsToDelete.beforeOffset(7))).all().get();
        }
    }

    private static void set(Admin admin, ConfigResource resource, String key, String value) throws Exception {
        var change = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
    }

    private static void giveAccess(Admin admin) throws Exception {
        var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("alice", scram, "secret"),
            new UserScramCredentialUpsertion("bob", scram, "other"))).all().get();
        admin.alterUserScramCredentials(List.of(new UserScramCredentialDeletion("bob", scram.mechanism()))).all().get();
        var allowed = new AccessControlEntry("User:alice", "*", AclOperation.ALL, AclPermissionType.ALLOW);
        var denied = new AccessControlEntry("User:alice", "127.0.0.1", AclOperation.WRITE, AclPermissionType.DENY);
        var deleted = new AclBinding(new ResourcePattern(ResourceType.TOPIC, "orders", PatternType.LITERAL), denied);
        admin.createAcls(List.of(deleted,
            new AclBinding(new ResourcePattern(ResourceType.TOPIC, "trim", PatternType.PREFIXED), denied))).all().get();
        for (var type : List.of(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)) {
            var every = new ResourcePattern(type, "*", PatternType.LITERAL);
            admin.createAcls(List.of(new AclBinding(every, allowed))).all().get();
        }
        admin.deleteAcls(List.of(deleted.toFilter())).all().get();
    }

    static void describe(String broker, boolean isKraft) throws Exception {
        var lines = new TreeSet<String>();
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            lines.add("cluster " + admin.describeCluster().clusterId().get());
            var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
            admin.describeTopics(names).allTopicNames().get().forEach((name, topic) ->
                lines.add("topic " + name + " " + topic.topicId() + " " + topic.partitions().size()));
            var resources = List.of(CLUSTER, new ConfigResource(ConfigResource.Type.TOPIC, "orders"));
            admin.describeConfigs(resources).all().get().forEach((resource, config) -> config.entries().stream()
                .filter(entry -> entry.source().name().startsWith("DYNAMIC"))
                .forEach(entry -> lines.add("setting " + resource.name() + " " + entry.name() + "=" + entry.value())));
            for (var spec : List.of(OffsetSpec.earliest(), OffsetSpec.latest())) {
                var found = admin.listOffsets(Map.of(TRIMMED, spec)).partitionResult(TRIMMED).get();
                lines.add("offset of trimmed " + found.offset());
            }
            admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> lines.add("acl " + acl));
            lines.add("quotas " + admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get());
            lines.add("users " + admin.describeUserScramCredentials().all().get());
            // Kafka 2.8 has neither feature levels nor DescribeTransactions.
            if (isKraft) {
                var features = admin.describeFeatures().featureMetadata().get().finalizedFeatures();
                lines.add("features " + new TreeMap<>(features));
                var teller = admin.describeTransactions(List.of("teller")).description("teller").get();
                lines.add("transaction " + teller.state() + " " + teller.producerId() + " " + teller.producerEpoch());
            }
            for (var group : admin.listGroups().all().get()) {
                GroupType type = group.type().orElse(GroupType.CLASSIC);
                lines.add("group " + group.groupId() + " " + type + " " + members(admin, group.groupId(), type));
            }
        }
        lines.forEach(System.out::println);
    }

    private static List<String> members(Admin admin, String id, GroupType type) throws Exception {
        return switch (type) {
            case SHARE -> admin.describeShareGroups(List.of(id)).all().get().get(id).members().stream()
                .map(member -> member.consumerId()).toList();
            case STREAMS -> admin.describeStreamsGroups(List.of(id)).all().get().get(id).members().stream()
                .map(member -> member.memberId()).toList();
            default -> admin.describeConsumerGroups(List.of(id)).all().get().get(id).members().stream()
                .map(member -> member.consumerId()).toList();
        };
    }
}
