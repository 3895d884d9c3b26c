// The JavaScript consumers of this suite: node follow.js LIBRARY. clients.py describes the environment and the output.
'use strict'

const { OTTLA_BOOTSTRAP, OTTLA_GROUP, OTTLA_POSITIONS } = process.env
const FETCH_BYTES = 65536
const positions = OTTLA_POSITIONS.split(' ').map((position) => position.split(':'))

async function kafkajs() {
  const { Kafka, logLevel } = require('kafkajs')
  const kafka = new Kafka({ brokers: [OTTLA_BOOTSTRAP], logLevel: logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: OTTLA_GROUP, maxBytesPerPartition: FETCH_BYTES, maxWaitTimeInMs: 100 })
  consumer.on(consumer.events.CRASH, ({ payload }) => console.log(`crashed: ${payload.error}`))
  await consumer.connect()
  await consumer.subscribe({ topics: positions.map(([topic]) => topic) })
  await consumer.run({ eachMessage: async ({ topic, message }) => console.log(`${topic} ${message.offset}`) })
  for (const [topic, offset] of positions) consumer.seek({ topic, partition: 0, offset })
}

function nodeRdkafka() {
  const { KafkaConsumer } = require('node-rdkafka')
  const settings = { 'bootstrap.servers': OTTLA_BOOTSTRAP, 'group.id': OTTLA_GROUP }
  const consumer = new KafkaConsumer({ ...settings, 'max.partition.fetch.bytes': FETCH_BYTES }, {})
  consumer.on('data', ({ topic, offset }) => console.log(`${topic} ${offset}`))
  consumer.on('ready', () => {
    consumer.assign(positions.map(([topic, offset]) => ({ topic, partition: 0, offset: Number(offset) })))
    consumer.consume()
  })
  consumer.connect()
}

const libraries = { kafkajs, 'node-rdkafka': nodeRdkafka }
libraries[process.argv[2]]()
