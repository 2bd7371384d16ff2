// Drives Confluent's JavaScript client.
import assert from "node:assert";
import { readFileSync } from "node:fs";
import { createFileRegistry, fromBinary, fromJson, toJson } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import confluent from "@confluentinc/schemaregistry";
import { serve } from "./protocol.mjs";

/** @import {Request} from "./protocol.mjs" */

const { VALUE } = confluent.SerdeType;
const files = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync("schemas/descriptors.binpb")));

/** @param {Request} request */
function connect({ url, user, password }) {
  return new confluent.SchemaRegistryClient({
    baseURLs: [url],
    basicAuthCredentials: user ? { credentialsSource: "USER_INFO", userInfo: `${user}:${password}` } : undefined,
  });
}

/** @param {string} name */
function findMessage(name) {
  const message = files.getMessage(name);
  assert(message, `unknown message ${name}`);
  return message;
}

/** @param {Request} request */
async function serialize(request) {
  const { topic, schema, value, autoRegister } = request;
  const client = connect(request);
  if (schema.schemaType === "PROTOBUF") {
    const message = findMessage(request.message);
    const serializer = new confluent.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: autoRegister });
    serializer.registry.add(message);
    return serializer.serialize(topic, fromJson(message, value));
  }

  // A schema that the serializer derives from a value has no references.
  const subject = `${topic}-value`;
  const useSchemaId = autoRegister ? await client.register(subject, schema) : await client.getId(subject, schema);
  const Serializer = schema.schemaType === "AVRO" ? confluent.AvroSerializer : confluent.JsonSerializer;
  return new Serializer(client, VALUE, { useSchemaId }).serialize(topic, value);
}

/**
 * @param {Request} request
 * @param {Buffer} data
 */
async function deserialize(request, data) {
  const client = connect(request);
  if (request.schema.schemaType === "AVRO") {
    return new confluent.AvroDeserializer(client, VALUE, {}).deserialize(request.topic, data);
  }
  if (request.schema.schemaType === "JSON") {
    return new confluent.JsonDeserializer(client, VALUE, { validate: true }).deserialize(request.topic, data);
  }

  const message = await new confluent.ProtobufDeserializer(client, VALUE, {}).deserialize(request.topic, data);
  return toJson(findMessage(message.$typeName), message);
}

await serve(serialize, deserialize);
