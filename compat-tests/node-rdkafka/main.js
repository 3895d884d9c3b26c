// node-rdkafka, unmodified, through the checks of compat-tests/harness/scenario.py.
//
// Left out because the library has no calls for it: reading and altering settings, deleting records and groups.
'use strict'

const assert = require('node:assert')
const { growAndShrink } = require('../harness/js/group')
const { LIMIT_MS, Unavailable, check, control, exitCode } = require('../harness/js/report')
const { BASE_MS, number, numberOf, sample } = require('../harness/js/samples')
const { Kafka, Producer, Reader, admin, call, create } = require('./support')
const { transactions } = require('./transactions')

const RECORDS = 200
const PARTITIONS = 3

async function main() {
  await check('topics', topics)
  for (const codec of ['none', 'gzip', 'snappy', 'lz4', 'zstd']) await check(`codec-${codec}`, () => checkCodec(codec))
  await check('append-time', appendTime)
  await check('group-of-three', () => growAndShrink({ create, join, startProducer }))
  await check('commit-resume', commitResume)
  await check('seek', seek)
  await check('restart-resume', restartResume)
  await check('idempotence', idempotence)
  await check('transactions', transactions)
  await check('administration', administration)
  admin.disconnect()
  process.exit(exitCode())
}

// Sends the numbers from..until as values, round robin over the partitions.
function sendNumbers(producer, topic, partitions, from, until) {
  const records = []
  for (let n = from; n < until; n++) records.push(plain(number(n % partitions, n)))
  return producer.send(topic, records)
}

const plain = ({ partition, value }) => ({ partition, key: null, value: Buffer.from(value), timestamp: BASE_MS })

const join = (topic) => Reader.member('three', topic, { 'enable.auto.commit': true, 'auto.commit.interval.ms': 200 })

async function startProducer() {
  const inner = await Producer.start('none', true)
  return { send: (topic, numbers) => inner.send(topic, numbers.map(plain)), stop: () => inner.stop() }
}

// Sends the numbers below `count` with a producer of its own.
async function fill(topic, partitions, count) {
  const producer = await Producer.start('none', false)
  await sendNumbers(producer, topic, partitions, 0, count)
  await producer.stop()
}

// Asks with a consumer of its own that reads nothing.
async function ask(name, ...rest) {
  const reader = await Reader.alone('topics-a', 0)
  try {
    return await call(reader.inner, name, ...rest, LIMIT_MS)
  } finally {
    await reader.stop()
  }
}

async function names() {
  const reader = await Reader.alone('topics-a', 0)
  const { topics } = await call(reader.inner, 'getMetadata', { timeout: LIMIT_MS })
  await reader.stop()
  return topics
}

// Every record of a topic, by partition, from the first offset to the end as it is now.
async function readAll(topic, partitions) {
  let total = 0
  for (let p = 0; p < partitions; p++) total += (await ask('queryWatermarkOffsets', topic, p)).highOffset
  const reader = await Reader.alone(topic, partitions)
  const messages = await reader.read(total)
  await reader.stop()
  const byPartition = Array.from({ length: partitions }, () => [])
  for (const message of messages) {
    const before = byPartition[message.partition]
    assert.strictEqual(message.offset, before.length, `${topic}-${message.partition}: out of order`)
    before.push(message)
  }
  return byPartition
}

async function topics() {
  assert(await create('topics-a', PARTITIONS, { 'retention.ms': '86400000', 'cleanup.policy': 'delete' }))
  assert.strictEqual(await create('topics-a', 1), false, 'creating a topic twice succeeded')
  // Of several brokers the one that is asked may hear of the topic after the one that was told.
  const deadline = Date.now() + LIMIT_MS
  for (;;) {
    const found = (await names()).find(({ name }) => name === 'topics-a')
    if (found?.partitions.length === PARTITIONS) break
    assert(Date.now() < deadline, `topics-a has ${found?.partitions.length} partitions`)
  }
}

// The library sends headers as text, one object for each, and gives them back as bytes.
function record(i) {
  const { key, value } = sample(0, i)
  const headers = i % 2 === 0 ? [{ trace: `t-${i}` }, { empty: '' }, { trace: 'again' }] : undefined
  return { partition: i % PARTITIONS, key, value, headers, timestamp: BASE_MS + i * 1000 }
}

async function checkCodec(codec) {
  // Its librdkafka has zstd when the library was there as it was built.
  if (codec === 'zstd' && !Kafka.features.includes('zstd')) throw new Unavailable('librdkafka was built without zstd')
  const topic = `codec-${codec}`
  await create(topic, PARTITIONS)
  const producer = await Producer.start(codec, false)
  const sent = Array.from({ length: RECORDS }, (_, i) => record(i))
  const placed = await producer.send(topic, sent)
  await producer.stop()
  const got = await readAll(topic, PARTITIONS)
  assert.strictEqual(got.flat().length, RECORDS)
  sent.forEach(({ partition, key, value, headers, timestamp }, i) => {
    const offset = Math.floor(i / PARTITIONS)
    assert.deepStrictEqual(placed[i], { partition, offset })
    const message = got[partition][offset]
    const where = `${topic}-${partition}@${offset}`
    assert.deepStrictEqual(message.key, key, `${where}: key differs`)
    // The library reads an empty value as an absent one.
    assert.deepStrictEqual(message.value, value?.length === 0 ? null : value, `${where}: value differs`)
    assert.strictEqual(message.timestamp, timestamp, `${where}: timestamp differs`)
    const text = message.headers?.map((one) => Object.fromEntries(Object.entries(one).map(([k, v]) => [k, String(v)])))
    assert.deepStrictEqual(text, headers, `${where}: headers differ`)
  })
}

async function appendTime() {
  await create('append-time', 1, { 'message.timestamp.type': 'LogAppendTime' })
  const before = Date.now()
  await fill('append-time', 1, 20)
  const after = Date.now()
  for (const { timestamp } of (await readAll('append-time', 1))[0]) {
    assert(before <= timestamp && timestamp <= after, `timestamp ${timestamp}`)
  }
}

async function commitResume() {
  await create('commit', PARTITIONS)
  await fill('commit', PARTITIONS, 90)
  const first = await Reader.member('resume', 'commit')
  await first.read(90)
  // Half of each partition: what follows must be exactly the other half.
  assert(first.commit([0, 1, 2].map((partition) => ({ topic: 'commit', partition, offset: 15 }))))
  assert.deepStrictEqual(await first.committed('commit', PARTITIONS), [15, 15, 15])
  await first.stop()
  const second = await Reader.member('resume', 'commit')
  const seen = new Set()
  for (const { partition, offset } of await second.read(45)) {
    assert(offset >= 15, `the second consumer read offset ${offset}`)
    seen.add(`${partition}@${offset}`)
  }
  await second.stop()
  assert.strictEqual(seen.size, 45)
}

async function seek() {
  await create('seek', 1)
  const producer = await Producer.start('none', false)
  await producer.send('seek', Array.from({ length: 100 }, (_, i) => ({ ...record(i), partition: 0 })))
  await producer.stop()
  // Between two records: the later one is meant.
  const [found] = await ask('offsetsForTimes', [{ topic: 'seek', partition: 0, offset: BASE_MS + 60_500 }])
  assert.strictEqual(found.offset, 61)
  const reader = await Reader.alone('seek', 1)
  await reader.read(100)
  for (const offset of [40, 0, found.offset]) {
    await reader.seek({ topic: 'seek', partition: 0, offset })
    const rest = await reader.read(100 - offset)
    rest.forEach((m, n) => assert.strictEqual(m.offset, offset + n))
  }
  await reader.stop()
}

async function restartResume() {
  await create('restart', PARTITIONS)
  const producer = await Producer.start('lz4', false)
  const reader = await Reader.member('survivor', 'restart')
  const seen = new Map()
  let sent = 0
  for (const word of ['restart', 'restart', 'crash', 'crash']) {
    await sendNumbers(producer, 'restart', PARTITIONS, sent, sent + 60)
    sent += 60
    await commitEverything(reader, seen, sent)
    // The same producer and the same consumer go on afterwards as if nothing had happened.
    await control(word)
  }
  await reader.stop()
  assert.strictEqual(seen.size, sent)
  assert.strictEqual(new Set(seen.values()).size, sent)
  const late = await Reader.member('survivor', 'restart')
  await sendNumbers(producer, 'restart', PARTITIONS, sent, sent + 3)
  for (const message of await late.read(3)) assert(numberOf(message) >= sent, 'the group resumed too early')
  await late.stop()
  await producer.stop()
}

// Reads and commits until the broker says that everything sent is committed; a member may have to rejoin.
async function commitEverything(reader, seen, sent) {
  const deadline = Date.now() + LIMIT_MS
  const end = sent / PARTITIONS
  for (;;) {
    assert(Date.now() < deadline, `read ${seen.size}, sent ${sent}`)
    const collect = () => {
      for (const m of reader.messages.splice(0)) seen.set(`${m.partition}@${m.offset}`, numberOf(m))
      return seen.size >= sent
    }
    await reader.until(() => `${seen.size} of ${sent} records`, collect)
    if (!reader.commit([0, 1, 2].map((partition) => ({ topic: 'restart', partition, offset: end })))) continue
    const committed = await reader.committed('restart', PARTITIONS)
    if (committed.every((offset) => offset === end)) return
  }
}

async function idempotence() {
  await create('idempotent', PARTITIONS)
  const producer = await Producer.start('none', true)
  const crashes = []
  const sent = []
  for (let n = 0; n < 6000; n += 60) {
    if (n === 1500 || n === 4020) {
      await crashes.at(-1)
      crashes.push(control('crash'))
    }
    sent.push(sendNumbers(producer, 'idempotent', PARTITIONS, n, n + 60))
    if (producer.unacknowledged >= producer.most) await sent.at(-1)
  }
  await Promise.all([...crashes, ...sent])
  await producer.stop()
  const got = await readAll('idempotent', PARTITIONS)
  got.forEach((messages, p) => {
    assert.strictEqual(messages.length, 2000, `partition ${p}`)
    messages.forEach((message, n) => assert.strictEqual(numberOf(message), n * PARTITIONS + p))
  })
}

async function administration() {
  await create('admin', 1)
  await call(admin, 'createPartitions', 'admin', 3, LIMIT_MS)
  await fill('admin', 3, 30)
  const reader = await Reader.member('admin-group', 'admin')
  await reader.read(30)
  await reader.stop()
  await call(admin, 'deleteTopic', 'admin', LIMIT_MS)
  const deadline = Date.now() + LIMIT_MS
  while ((await names()).some(({ name }) => name === 'admin')) {
    assert(Date.now() < deadline, 'the deleted topic is still listed')
  }
}

main().catch((error) => {
  console.log(error.stack)
  process.exit(1)
})
