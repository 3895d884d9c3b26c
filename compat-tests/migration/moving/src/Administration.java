import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.TreeSet;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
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

/** Gives a cluster what has to follow the records, and prints it. Only a cluster with logins has ACLs. */
final class Administration {
    private static final List<String> SETTINGS =
        List.of("retention.ms", "cleanup.policy", "max.message.bytes", "message.timestamp.type", "compression.type");
    private static final String RESTING = "resting";
    private static final List<String> GROUPS = List.of("shop-billing", "shop-counter", RESTING);

    private Administration() {
    }

    static void prepare(Properties settings) throws Exception {
        try (Admin admin = Admin.create(settings)) {
            short copies = (short) admin.describeCluster().nodes().get().size();
            admin.createTopics(List.of(
                new NewTopic("orders", 3, copies).configs(Map.of("retention.ms", "172800000")),
                new NewTopic("payments", 2, copies).configs(Map.of("message.timestamp.type", "LogAppendTime")),
                new NewTopic(Shop.TOTALS, 2, copies).configs(Map.of("max.message.bytes", "2000000")))).all().get();
            admin.alterClientQuotas(List.of(quota("user", "shop", "producer_byte_rate"),
                quota("client-id", "reports", "consumer_byte_rate"))).all().get();
            if (hasLogins(settings)) {
                admin.createAcls(rights()).all().get();
            }
            var offsets = Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(3, "a note"));
            Shop.until("a group without members has an offset", () -> admin.alterConsumerGroupOffsets(RESTING, offsets)
                .all().toCompletionStage().handle((done, failure) -> failure == null).toCompletableFuture().get());
        }
    }

    static void describe(Properties settings) throws Exception {
        var lines = new TreeSet<String>();
        try (Admin admin = Admin.create(settings)) {
            var names = admin.listTopics().names().get();
            admin.describeTopics(names).allTopicNames().get().forEach((name, topic) -> lines.add("topic " + name + " "
                + topic.topicId() + " " + topic.partitions().stream().map(it -> it.replicas().size()).toList()));
            var resources = names.stream().map(name -> new ConfigResource(ConfigResource.Type.TOPIC, name)).toList();
            admin.describeConfigs(resources).all().get().forEach((topic, config) -> SETTINGS.forEach(key ->
                lines.add("setting " + topic.name() + " " + key + "=" + config.get(key).value())));
            admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get()
                .forEach((owner, rates) -> lines.add("quota " + owner.entries() + " " + new TreeMap<>(rates)));
            if (hasLogins(settings)) {
                admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> lines.add("acl " + acl));
            }
            for (String group : GROUPS) {
                admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().forEach((partition, it) ->
                    lines.add("offset " + group + " " + partition + " " + it.offset() + " " + it.metadata()));
            }
        }
        lines.forEach(System.out::println);
    }

    private static boolean hasLogins(Properties settings) {
        return settings.containsKey("sasl.mechanism");
    }

    private static ClientQuotaAlteration quota(String kind, String name, String key) {
        var rate = new ClientQuotaAlteration.Op(key, 5e7);
        return new ClientQuotaAlteration(new ClientQuotaEntity(Map.of(kind, name)), List.of(rate));
    }

    private static List<AclBinding> rights() {
        var allowed = new AccessControlEntry("User:shop", "*", AclOperation.ALL, AclPermissionType.ALLOW);
        var denied = new AccessControlEntry("User:shop", "*", AclOperation.DELETE, AclPermissionType.DENY);
        List<AclBinding> acls = new ArrayList<>();
        for (String topic : List.of("orders", "payments", Shop.TOTALS)) {
            var pattern = new ResourcePattern(ResourceType.TOPIC, topic, PatternType.LITERAL);
            acls.addAll(List.of(new AclBinding(pattern, allowed), new AclBinding(pattern, denied)));
        }
        for (var type : List.of(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID)) {
            acls.add(new AclBinding(new ResourcePattern(type, "shop-", PatternType.PREFIXED), allowed));
        }
        return acls;
    }
}
