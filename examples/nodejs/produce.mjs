// Produces one order. The arguments are the customer and the item.
import console from "node:console";
import { argv } from "node:process";
import { SchemaType } from "@kafkajs/confluent-schema-registry";
import kafkajs from "kafkajs";
import { kafka, registry } from "./connect.mjs";

const schema = '{"type": "record", "name": "Order", "fields": [{"name": "item", "type": "string"}]}';

const [customer, item] = argv.slice(2);
const { id } = await registry.register({ type: SchemaType.AVRO, schema }, { subject: "orders-value" });
const value = await registry.encode(id, { item });

const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
await producer.connect();
try {
  await producer.send({ topic: "orders", messages: [{ key: customer, value }] });
  console.log("stored the order of", customer);
} finally {
  await producer.disconnect();
}
