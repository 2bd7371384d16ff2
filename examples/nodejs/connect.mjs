import { readFileSync } from "node:fs";
import { Agent } from "node:https";
import { env } from "node:process";
import { SchemaRegistry } from "@kafkajs/confluent-schema-registry";
import { Kafka, logLevel } from "kafkajs";

/** @type {import("kafkajs").KafkaConfig} */
const kafkaSettings = { brokers: (env.KAFKA_BROKERS ?? "127.0.0.1:9092").split(","), logLevel: logLevel.WARN };
/** @type {ConstructorParameters<typeof SchemaRegistry>[0]} */
const registrySettings = { host: env.REGISTRY_URL ?? "http://127.0.0.1:7091/registry" };

if (env.KAFKA_USER) {
  const { KAFKA_USER: username, KAFKA_PASSWORD: password, KAFKA_CA_FILE: caFile } = env;
  if (!password || !caFile) throw new Error("KAFKA_USER needs KAFKA_PASSWORD and KAFKA_CA_FILE");

  const ca = readFileSync(caFile);
  kafkaSettings.ssl = { ca };
  kafkaSettings.sasl = { mechanism: "scram-sha-256", username, password };
  registrySettings.agent = new Agent({ ca });
  registrySettings.auth = { username, password };
}

export const kafka = new Kafka(kafkaSettings);
export const registry = new SchemaRegistry(registrySettings);
