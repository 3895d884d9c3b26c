// An example for node:test: an Avro record arrives although the broker refuses it twice.
import assert from "node:assert/strict";
import { test } from "node:test";
import { SchemaRegistry } from "@kafkajs/confluent-schema-registry";
import { Kafka, logLevel } from "kafkajs";
import { start } from "ottla";

const schema = '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}';

test("an order survives two errors", { timeout: 60_000 }, async (t) => {
  const broker = await start({ topics: ["orders"] });
  const kafka = new Kafka({ brokers: broker.brokers, logLevel: logLevel.NOTHING, retry: { initialRetryTime: 50 } });
  const producer = kafka.producer();
  const consumer = kafka.consumer({ groupId: "shop", maxWaitTimeInMs: 100 });
  t.after(() => Promise.all([producer.disconnect(), consumer.disconnect()]).finally(broker.stop));

  const registry = new SchemaRegistry({ host: broker.registryUrl });
  const { id } = await registry.register({ type: "AVRO", schema }, { subject: "orders-value" });
  const fault = await broker.faults.error("Produce", "NOT_ENOUGH_REPLICAS", { count: 2 });

  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: await registry.encode(id, { item: "tea" }) }] });
  assert.equal(await broker.faults.hits(fault), 2);

  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const { message } = await new Promise((resolve) => consumer.run({ eachMessage: async (each) => resolve(each) }));
  assert.equal((await registry.decode(message.value)).item, "tea");
});
