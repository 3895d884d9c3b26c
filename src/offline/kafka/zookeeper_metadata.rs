//! Builds a ZooKeeper-based cluster's metadata from its znodes (`ZkData`), taking what Kafka's KRaft migration would
//! take.
//!
//! Invariant: a Kafka znode that cannot be parsed is an error, because losing an ACL or a setting is harmful.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::zookeeper_files::Znodes;
use crate::features::METADATA_VERSION;
use ottla_base::env::Env;
use ottla_base::ids::{BrokerId, ClusterId, KafkaUuid, PartitionIndex};
use ottla_metadata::{
    ClusterImage, ImageIndex, MetadataRecord, PartitionRegistration, QuotaEntity, QuotaValue, ResourceKind, quota_part,
};
use ottla_security::Secret;
use ottla_security::acl::{Acl, AclRule, Operation, PatternType, Permission, ResourcePattern, ResourceType};
use ottla_security::scram::{ScramCredential, ScramMechanism};

/// The `metadata.version` of Kafka 3.9, the last release with ZooKeeper.
const LAST_WITH_ZOOKEEPER: i16 = 21;
/// The placeholder name for every broker, user, client or address without settings of its own.
const DEFAULT: &str = "<default>";

/// The znodes of one cluster, which lie below the chroot of its `zookeeper.connect`.
struct Chroot<'a> {
    env: &'a Env,
    znodes: &'a Znodes,
    path: &'a str,
    records: Vec<MetadataRecord>,
    notes: &'a mut Vec<String>,
}

/// Returns the metadata of the cluster with this ID. Anything that is skipped is reported in `notes`.
pub(super) fn metadata_in(
    env: &Env,
    znodes: &Znodes,
    cluster_id: &str,
    notes: &mut Vec<String>,
) -> Result<ClusterImage, String> {
    let path = znodes.iter().find_map(|(path, data)| {
        path.strip_suffix("/cluster/id").filter(|_| json(data).is_some_and(|it| it["id"] == cluster_id))
    });
    let path = path.ok_or_else(|| {
        format!(
            "cluster {cluster_id} was not found in ZooKeeper. Specify the dataDir of the ZooKeeper server that this \
             Kafka cluster uses"
        )
    })?;
    let records = vec![
        MetadataRecord::ClusterId { id: ClusterId::new(cluster_id) },
        MetadataRecord::FeatureLevel { name: METADATA_VERSION.into(), level: LAST_WITH_ZOOKEEPER },
    ];
    let mut chroot = Chroot { env, znodes, path, records, notes };
    if chroot.data("/migration").is_some() {
        return Err(
            "the cluster is migrating from ZooKeeper to KRaft. Complete or roll back that migration first".into()
        );
    }
    for (name, data) in znodes.range(format!("{path}/")..format!("{path}0")) {
        let steps: Vec<&str> = name[path.len() + 1..].split('/').collect();
        chroot.take(&steps, data).ok_or_else(|| format!("the znode {name} in ZooKeeper is malformed"))?;
    }
    let image = ClusterImage::default().try_replay(&chroot.records).map_err(|misfit| misfit.to_string())?;
    Ok(ClusterImage { index: ImageIndex { controller_epoch: 1, ..image.index }, ..image })
}

impl Chroot<'_> {
    /// Adds the records for the znode whose path components are `steps`. Returns `None` if the znode is malformed.
    fn take(&mut self, steps: &[&str], data: &[u8]) -> Option<()> {
        match *steps {
            // A znode without data is only a parent of other znodes.
            _ if data.is_empty() => {}
            ["brokers", "topics", name] if self.has_topic(name) => self.topic(name, &json(data)?)?,
            ["brokers", "topics", name] => self.notes.push(format!("skipped topic {name}: Kafka was deleting it")),
            ["config", "topics", name] if self.has_topic(name) => self.settings(ResourceKind::Topic, name, data)?,
            ["config", "brokers", DEFAULT] => self.settings(ResourceKind::Broker, "", data)?,
            ["config", "brokers", id] => self.settings(ResourceKind::Broker, id, data)?,
            ["config", "users", user] => self.client(&[(quota_part::USER, user)], data)?,
            ["config", "users", user, "clients", id] => {
                self.client(&[(quota_part::USER, user), (quota_part::CLIENT_ID, id)], data)?;
            }
            ["config", "clients", id] => self.client(&[(quota_part::CLIENT_ID, id)], data)?,
            ["config", "ips", address] => self.client(&[(quota_part::IP, address)], data)?,
            ["kafka-acl", kind, ref name @ ..] => self.acls(pattern("literal", kind, name)?, &json(data)?)?,
            ["kafka-acl-extended", how, kind, ref name @ ..] => self.acls(pattern(how, kind, name)?, &json(data)?)?,
            ["latest_producer_id_block"] => {
                let last: i64 = json(data)?["block_end"].as_str()?.parse().ok()?;
                self.records.push(MetadataRecord::ProducerIds { next: last.checked_add(1)? });
            }
            ["delegation_token", "tokens", id] => self.notes.push(format!("skipped delegation token {id}")),
            _ => {}
        }
        Some(())
    }

    fn topic(&mut self, name: &str, znode: &Value) -> Option<()> {
        let id = match znode.get("topic_id") {
            Some(id) => KafkaUuid::parse(id.as_str()?)?,
            // Topics have IDs only with inter.broker.protocol.version 2.8 or later.
            None => self.env.random_uuid(),
        };
        self.records.push(MetadataRecord::Topic { id, name: name.to_owned() });
        for index in 0..znode["partitions"].as_object()?.len() as PartitionIndex {
            let of = |list: &str| brokers(&znode[list][index.to_string()]);
            let replicas = of("partitions")?;
            let removing = of("removing_replicas").unwrap_or_default();
            let mut registration =
                PartitionRegistration { isr: replicas.clone(), replicas, removing, ..PartitionRegistration::default() };
            // A partition has no state until its first leader is elected.
            if let Some(state) = self.data(&format!("/brokers/topics/{name}/partitions/{index}/state")) {
                let state = json(state)?;
                registration.isr = brokers(&state["isr"])?;
                registration.leader = Some(BrokerId(number(&state["leader"])?)).filter(|leader| leader.0 >= 0);
                registration.leader_epoch = number(&state["leader_epoch"])?;
            }
            self.records.push(MetadataRecord::Partition { topic: id, index, registration });
        }
        Some(())
    }

    fn settings(&mut self, kind: ResourceKind, name: &str, data: &[u8]) -> Option<()> {
        for (key, value) in settings_in(data)? {
            if value.contains("encryptedPassword:") {
                self.notes.push(format!(
                    "skipped setting {key} of broker {name} because it is encrypted. Add it to server.properties"
                ));
            } else {
                self.records.push(MetadataRecord::Config { kind, name: name.to_owned(), key, value: Some(value) });
            }
        }
        Some(())
    }

    /// Adds quotas, and a user's SCRAM credentials. The names in `parts` are URL-encoded.
    fn client(&mut self, parts: &[(&str, &str)], data: &[u8]) -> Option<()> {
        let decoded = |name: &str| (name != DEFAULT).then(|| percent_decode_str(name).decode_utf8_lossy().into_owned());
        let parts: BTreeMap<_, _> = parts.iter().map(|(kind, name)| ((*kind).to_owned(), decoded(name))).collect();
        for (key, value) in settings_in(data)? {
            let mechanism = [ScramMechanism::Sha256, ScramMechanism::Sha512].into_iter().find(|it| it.name() == key);
            self.records.push(match mechanism {
                Some(mechanism) => {
                    let user = parts.get(quota_part::USER)?.as_deref().unwrap_or(DEFAULT).to_owned();
                    MetadataRecord::ScramCredential { user, mechanism, credential: Some(credential(&value)?) }
                }
                None => {
                    let value = Some(QuotaValue(value.trim().parse().ok()?));
                    MetadataRecord::ClientQuota { entity: QuotaEntity::of(&parts).ok()?, key, value }
                }
            });
        }
        Some(())
    }

    fn acls(&mut self, pattern: ResourcePattern, znode: &Value) -> Option<()> {
        for entry in znode["acls"].as_array()? {
            let rule = AclRule {
                principal: entry["principal"].as_str()?.to_owned(),
                host: entry["host"].as_str()?.to_owned(),
                operation: named(Operation::ALL_VALUES, Operation::name, entry["operation"].as_str()?)?,
                permission: named(Permission::ALL_VALUES, Permission::name, entry["permissionType"].as_str()?)?,
            };
            let acl = Acl { pattern: pattern.clone(), rule };
            self.records.push(MetadataRecord::AccessControl { acl, exists: true });
        }
        Some(())
    }

    fn has_topic(&self, name: &str) -> bool {
        let has = |folder: &str| self.data(&format!("{folder}/{name}")).is_some();
        has("/brokers/topics") && !has("/admin/delete_topics")
    }

    fn data(&self, path: &str) -> Option<&[u8]> {
        self.znodes.get(&format!("{}{path}", self.path)).map(Vec::as_slice)
    }
}

fn json(data: &[u8]) -> Option<Value> {
    serde_json::from_slice(data).ok()
}

fn number(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}

fn brokers(list: &Value) -> Option<Vec<BrokerId>> {
    list.as_array()?.iter().map(|id| number(id).map(BrokerId)).collect()
}

fn settings_in(data: &[u8]) -> Option<BTreeMap<String, String>> {
    serde_json::from_value(json(data)?.get_mut("config")?.take()).ok()
}

/// Reads `salt=…,stored_key=…,server_key=…,iterations=…`.
fn credential(text: &str) -> Option<ScramCredential> {
    let field = |name: &str| text.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    let bytes = |name: &str| BASE64.decode(field(name)?).ok();
    Some(ScramCredential {
        salt: bytes("salt")?,
        stored_key: Secret(bytes("stored_key")?),
        server_key: Secret(bytes("server_key")?),
        iterations: field("iterations")?.parse().ok()?,
    })
}

fn pattern(how: &str, kind: &str, name: &[&str]) -> Option<ResourcePattern> {
    Some(ResourcePattern {
        resource_type: named(ResourceType::ALL_VALUES, ResourceType::name, kind)?,
        pattern_type: named(PatternType::ALL_VALUES, PatternType::name, how)?,
        name: name.join("/"),
    })
}

/// Finds a value by name, ignoring case and underscores, because ZooKeeper stores `TRANSACTIONAL_ID` as
/// `TransactionalId`.
fn named<T: Copy>(all: &[T], name: fn(T) -> &'static str, text: &str) -> Option<T> {
    all.iter().copied().find(|it| name(*it).replace('_', "").eq_ignore_ascii_case(text))
}
