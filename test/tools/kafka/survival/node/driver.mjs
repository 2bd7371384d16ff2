// Drives KafkaJS. test/kafka/survival/doc.go describes the protocol.

import { createRequire } from "node:module";
import process from "node:process";
import { createInterface } from "node:readline";
import kafkajs from "kafkajs";

const PARTITIONS = 3;
const INPUT_TOPIC = "input";

/** @type {Map<string, import("kafkajs").Producer>} */
const producers = new Map();
/** @type {Map<string, import("kafkajs").Transaction>} */
const transactions = new Map();

/** @type {(name: string, kind: string, text: unknown) => void} */
const report = (name, kind, text) => {
  process.stdout.write(`${name} ${kind} ${String(text).replaceAll("\n", " ")}\n`);
};

/** @type {<T>(objects: Map<string, T>, name: string) => T} */
const find = (objects, name) => {
  const object = objects.get(name);
  if (!object) {
    throw new Error(`${name} has not been started`);
  }

  return object;
};

/** @type {(name: string) => import("kafkajs").Kafka} */
const newClient = (name) =>
  new kafkajs.Kafka({
    clientId: name,
    brokers: process.argv[2].split(","),
    // The default of 1 s is too short while all clients start on a small machine.
    connectionTimeout: 10_000,
    logCreator: () => (entry) => process.stderr.write(`${name} ${JSON.stringify(entry.log)}\n`),
  });

/** @type {Record<string, (name: string, args: string[]) => Promise<void>>} */
const commands = {
  async producer(name, [timeout]) {
    // The KafkaJS manual requires one request in flight for transactions.
    const transactional = { transactionalId: name, transactionTimeout: Number(timeout), maxInFlightRequests: 1 };
    const producer = newClient(name).producer({ idempotent: true, ...(timeout ? transactional : {}) });

    producers.set(name, producer);
    await producer.connect();
  },

  async consumer(name, [rackId]) {
    const consumer = newClient(name).consumer({ groupId: name, rackId });
    consumer.on(consumer.events.CRASH, (event) => report(name, "warning", event.payload.error));

    await consumer.connect();
    await consumer.subscribe({ topic: INPUT_TOPIC, fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => report(name, "record", message.value) });
  },

  async begin(name) {
    transactions.set(name, await find(producers, name).transaction());
  },

  // Each call of send() has one partition, and each partition has one call in progress. Otherwise
  // the retries of KafkaJS lose records on any broker. See docs/kafka.md#client-failures.
  async send(name, numbers) {
    const sender = transactions.get(name) ?? find(producers, name);
    const sends = Array.from({ length: PARTITIONS }, async (_, partition) => {
      for (const value of numbers.filter((number) => Number(number) % PARTITIONS === partition)) {
        await sender.send({ topic: name, messages: [{ value, partition }] });
        report(name, "record", value);
      }
    });

    await Promise.allSettled(sends);
    await Promise.all(sends);
  },

  offset(name, [offset]) {
    const topics = [{ topic: INPUT_TOPIC, partitions: [{ partition: 0, offset }] }];
    return find(transactions, name).sendOffsets({ consumerGroupId: name, topics });
  },

  commit: (name) => find(transactions, name).commit(),
  abort: (name) => find(transactions, name).abort(),
};

report("-", "version", createRequire(import.meta.url)("kafkajs/package.json").version);

createInterface({ input: process.stdin })
  .on("close", () => process.exit(0))
  .on("line", async (line) => {
    const [name, command, ...args] = line.split(" ");
    try {
      await commands[command](name, args);
      report(name, "ok", "");
    } catch (error) {
      report(name, "error", error);
    }
  });
