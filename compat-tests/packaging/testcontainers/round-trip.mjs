// Produces a record, consumes it in a group, and prints it.
import { Kafka, logLevel } from "kafkajs";

export async function roundTrip(bootstrap, security = {}) {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING, ...security });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "greetings", messages: [{ value: "hello" }] });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: "readers", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic: "greetings", fromBeginning: true });
  const { message } = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async (each) => resolve(each) }).catch(reject);
  });
  await consumer.disconnect();
  console.log(`consumed ${message.value}`);
}
