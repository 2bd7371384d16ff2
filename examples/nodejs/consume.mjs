// Prints each order, as a member of the consumer group "billing".
import console from "node:console";
import process from "node:process";
import { kafka, registry } from "./connect.mjs";

const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 500 });
process.once("SIGINT", () => consumer.disconnect());

await consumer.connect();
await consumer.subscribe({ topics: ["orders"], fromBeginning: true });
await consumer.run({
  // KafkaJS commits a record's offset only after this function has returned.
  eachMessage: async ({ message }) => {
    if (!message.value) throw new Error(`the record at offset ${message.offset} has no value`);

    /** @type {{item: string}} */
    const order = await registry.decode(message.value);
    console.log(`${message.key} ordered ${order.item}`);
  },
});
