//! Produces the demo shop's orders, and the payments, stock levels and email jobs that follow from them.
//!
//! Invariant: an order is a function of its time, so order numbers keep rising across restarts without stored state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::mailer::{BUSY_DOMAIN, UNKNOWN_DOMAIN};
use super::names::{EMAILS, LATER_EMAILS, ORDERS, PAYMENTS, STOCK};
use crate::records::LoadedSchema;
use ottla_base::ids::{PartitionIndex, WallMillis};
use ottla_client::{ClientError, IsolationLevel, KafkaClient, PartitionName, RetryPolicy, partition_of};
use ottla_records::BatchBuilder;
use ottla_schemas::JsonStyle;
use ottla_schemas::json::Json;

const ORDER_INTERVAL_MS: i64 = 500;
const PRODUCE_INTERVAL: Duration = Duration::from_secs(1);
/// How much order history is generated at startup, which is also the initial lag.
const BACKFILL_MS: i64 = 5 * 60_000;
/// Older orders have no email job, so the queue starts with a short backlog.
const EMAIL_BACKFILL_MS: i64 = 30_000;
/// The records of an unavailable partition are dropped, so that the other topics keep receiving theirs.
const RETRIES: RetryPolicy = RetryPolicy { attempts_max: 2, ..RetryPolicy::DEFAULT };

const CUSTOMERS: [&str; 12] =
    ["ada", "bjorn", "chloe", "dmitri", "emeka", "fatima", "giulia", "hiro", "ines", "jonas", "kavya", "liam"];
/// Product names with their prices in cents.
const PRODUCTS: [(&str, u64); 6] =
    [("coffee", 1250), ("tea", 690), ("mug", 900), ("grinder", 8900), ("kettle", 4550), ("espresso machine", 64900)];
const PAYMENT_METHODS: [&str; 3] = ["card", "invoice", "wallet"];

pub(super) struct Storefront {
    pub partitions: BTreeMap<&'static str, PartitionIndex>,
    pub schemas: BTreeMap<&'static str, Arc<LoadedSchema>>,
}

struct ShopRecord {
    topic: &'static str,
    key: &'static str,
    value: Value,
}

type DemoBatches = BTreeMap<PartitionName, BatchBuilder>;

impl Storefront {
    pub(super) async fn backfill(&self, client: &KafkaClient) -> Result<(), ClientError> {
        let now_ms = client.env().wall_ms();
        let since = BTreeMap::from([(PartitionName::new(ORDERS, 0), now_ms - BACKFILL_MS)]);
        let recent = client.offsets_at(&since, IsolationLevel::Everything).await;
        if recent.into_values().any(|offset| offset.is_ok_and(|offset| offset >= 0)) {
            return Ok(());
        }
        for (name, batch) in self.batches(now_ms - BACKFILL_MS, now_ms) {
            client.produce(&name.topic, name.partition, batch.build()).await?;
        }
        Ok(())
    }

    pub(super) async fn run(self, client: KafkaClient) {
        let client = client.with_retries(RETRIES);
        let mut produced_to_ms = client.env().wall_ms();
        loop {
            client.env().sleep(PRODUCE_INTERVAL).await;
            let now_ms = client.env().wall_ms();
            // After the machine was suspended, the gap is not filled completely.
            for (name, batch) in self.batches(produced_to_ms.max(now_ms - BACKFILL_MS), now_ms) {
                _ = client.produce(&name.topic, name.partition, batch.build()).await;
            }
            produced_to_ms = now_ms;
        }
    }

    /// The records of the orders after `from_ms`, up to `to_ms`.
    fn batches(&self, from_ms: WallMillis, to_ms: WallMillis) -> DemoBatches {
        let mut batches = DemoBatches::new();
        for slot in from_ms / ORDER_INTERVAL_MS + 1..=to_ms / ORDER_INTERVAL_MS {
            let at_ms = slot * ORDER_INTERVAL_MS;
            for ShopRecord { topic, key, value } in records_at(at_ms, to_ms - at_ms <= EMAIL_BACKFILL_MS) {
                let Some(value) = self.serialized(topic, &value) else { continue };
                let name = PartitionName::new(topic, partition_of(key.as_bytes(), self.partitions[topic]));
                let batch = batches.entry(name).or_insert_with(|| BatchBuilder::new(at_ms));
                batch.push(at_ms, Some(key.as_bytes()), Some(&value), &[]);
            }
        }
        batches
    }

    fn serialized(&self, topic: &str, value: &Value) -> Option<Vec<u8>> {
        let text = value.to_string();
        let Some(schema) = self.schemas.get(topic) else { return Some(text.into_bytes()) };
        let mut bytes = schema.id.prefix(schema.schema_type, &[]);
        schema.encode(JsonStyle::Readable, &Json::parse(&text).ok()?, &[], &mut bytes).ok()?;
        Some(bytes)
    }
}

/// The records of the order that is placed at `at_ms`.
fn records_at(at_ms: WallMillis, has_emails: bool) -> Vec<ShopRecord> {
    let id = (at_ms / ORDER_INTERVAL_MS).unsigned_abs() % 100_000_000;
    // Multiplicative hashing varies the orders; each choice uses different bits.
    let choice = |shift: u32, count: usize| (id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> shift) as usize % count;
    let customer = CUSTOMERS[choice(52, CUSTOMERS.len())];
    let (product, price_cents) = PRODUCTS[choice(42, PRODUCTS.len())];
    let quantity = 1 + choice(34, 3) as u64;
    let cents = price_cents * quantity;
    let amount = format!("{}.{:02}", cents / 100, cents % 100);
    let order = json!({
        "id": id, "customer": customer, "product": product, "quantity": quantity, "amount": amount, "placed_at": at_ms,
    });
    let payment = json!({"order": id, "cents": cents, "method": PAYMENT_METHODS[choice(26, PAYMENT_METHODS.len())]});
    let mut records = vec![
        ShopRecord { topic: ORDERS, key: customer, value: order },
        ShopRecord { topic: PAYMENTS, key: customer, value: payment },
        ShopRecord { topic: STOCK, key: product, value: json!({"product": product, "available": 500 - id % 500}) },
    ];
    let email =
        |template: &str, domain: &str| json!({"order": id, "template": template, "to": format!("{customer}@{domain}")});
    let domain = match id % 20 {
        0 => UNKNOWN_DOMAIN,
        7 | 14 => BUSY_DOMAIN,
        _ => "example.com",
    };
    if has_emails {
        records.push(ShopRecord { topic: EMAILS, key: customer, value: email("confirmation", domain) });
    }
    if has_emails && id % 10 == 5 {
        records.push(ShopRecord { topic: LATER_EMAILS, key: customer, value: email("review", domain) });
    }
    records
}
