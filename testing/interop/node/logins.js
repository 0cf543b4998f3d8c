// kafkajs logs in. Argument: the file of logins (see testing/interop/src/logins).
'use strict'

const { readFileSync } = require('node:fs')
const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

const LIMIT_MS = 15_000

function settings ({ address, protocol, certificate, mechanism, user, password }) {
  const settings = {
    brokers: [address],
    logLevel: logLevel.NOTHING,
    // The default of one second is too short for a TLS handshake on a busy machine.
    connectionTimeout: 5000,
    retry: { initialRetryTime: 100, retries: 3 },
    // How long before its end a login is renewed. The default is longer than the logins here.
    reauthenticationThreshold: 1000
  }
  if (protocol.endsWith('SSL')) {
    settings.ssl = { ca: readFileSync('authority.pem') }
    if (certificate) {
      settings.ssl.cert = settings.ssl.key = readFileSync(certificate)
    }
  }
  if (mechanism === 'OAUTHBEARER') {
    settings.sasl = { mechanism: 'oauthbearer', oauthBearerProvider: async () => ({ value: password }) }
  } else if (mechanism) {
    settings.sasl = { mechanism: mechanism.toLowerCase(), username: user, password }
  }
  return settings
}

/** Writes records and reads each of them, until the time of the login is over. */
async function use (login) {
  const kafka = new Kafka(settings(login))
  const producer = kafka.producer()
  await producer.connect()
  const consumer = kafka.consumer({ groupId: `kafkajs-${login.name}`, maxWaitTimeInMs: 10 })
  const found = new Set()
  let failure
  const end = Date.now() + login.seconds * 1000
  const write = value => producer.send({ topic: login.topic, messages: [{ value }] })
  await write('the first')
  await consumer.connect()
  consumer.on(consumer.events.CRASH, ({ payload }) => { failure = payload.error })
  await consumer.subscribe({ topic: login.topic, fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message }) => { found.add(message.value.toString()) }
  })
  for (let number = 0; number < 3 || Date.now() < end; number++) {
    const value = `kafkajs ${login.name} ${number}`
    await write(value)
    const deadline = Date.now() + LIMIT_MS
    while (!found.has(value)) {
      if (failure) throw failure
      if (Date.now() > deadline) throw new Error(`record ${number} was not read`)
      await sleep(10)
    }
  }
}

async function main () {
  const lines = readFileSync(process.argv[2], 'utf8').trim().split('\n')
  await Promise.all(lines.map(async line => {
    const login = JSON.parse(line)
    const outcome = await use(login).then(() => 'ok', error => `${error.name}: ${error.message}`)
    console.log(['kafkajs', login.name, outcome.replaceAll('\n', ' ')].join('\t'))
  }))
  process.exit()
}

main()
