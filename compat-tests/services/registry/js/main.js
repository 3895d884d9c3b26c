// @confluentinc/schemaregistry writes and reads the formats of ../test_clients.py; kafkajs carries the records.
'use strict'

const assert = require('node:assert/strict')
const fs = require('node:fs')

const protobuf = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const sr = require('@confluentinc/schemaregistry')
const { Kafka, logLevel } = require('kafkajs')

const { check, exitCode, within } = require('../../../harness/js/report')

const [bootstrap, url, file] = process.argv.slice(2)
const { formats, values, descriptors } = JSON.parse(fs.readFileSync(file, 'utf8'))
const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING })
const { VALUE } = sr.SerdeType

// A client with an empty cache.
const connect = () => new sr.SchemaRegistryClient({ baseURLs: [url] })

// A value in one version of the schema. Protobuf's serializer registers its descriptors by itself.
async function serialize(topic, kind, number) {
  const client = connect()
  if (kind === 'PROTOBUF') {
    const set = protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors[number], 'base64'))
    const order = protobuf.createFileRegistry(set).getMessage('shop.Order')
    const serializer = new sr.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: true })
    serializer.registry.add(order)
    return serializer.serialize(topic, protobuf.create(order, values[number]))
  }
  const { name, imported, versions } = formats[kind]
  await client.register(name, { schemaType: kind, schema: imported })
  const references = [{ name, subject: name, version: 1 }]
  await client.register(`${topic}-value`, { schemaType: kind, schema: versions[number], references })
  const serializer = kind === 'AVRO'
    ? new sr.AvroSerializer(client, VALUE, { useLatestVersion: true })
    : new sr.JsonSerializer(client, VALUE, { useLatestVersion: true, validate: true })
  return serializer.serialize(topic, values[number])
}

async function throughKafka(topic, payloads) {
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 })]
  await producer.connect()
  await producer.send({ topic, messages: payloads.map((value) => ({ value })) })
  await consumer.subscribe({ topic, fromBeginning: true })
  const read = await within(() => 'no records', new Promise((resolve, reject) => {
    consumer.run({ eachBatch: async ({ batch }) => resolve(batch.messages.map(({ value }) => value)) }).catch(reject)
  }))
  await Promise.all([producer.disconnect(), consumer.disconnect()])
  return read
}

async function roundTrip(kind) {
  const topic = `javascript-${kind}`
  const payloads = [await serialize(topic, kind, 0), await serialize(topic, kind, 1)]
  await assert.rejects(serialize(topic, kind, 2), { errorCode: 40901 })
  const Deserializer = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer }[kind]
  const deserializer = new Deserializer(connect(), VALUE, kind === 'JSON' ? { validate: true } : {})
  const read = []
  for (const payload of await throughKafka(topic, payloads)) {
    read.push(await deserializer.deserialize(topic, payload))
  }
  assert.deepEqual(JSON.parse(JSON.stringify(read, (key, value) => (key === '$typeName' ? undefined : value))), values)
}

async function main() {
  for (const kind of Object.keys(formats)) {
    await check(`javascript/${kind}`, () => roundTrip(kind))
  }
  process.exit(exitCode())
}

main()
