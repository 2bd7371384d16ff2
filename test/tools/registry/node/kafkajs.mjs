// Drives the registry client of KafkaJS.
import { SchemaRegistry, SchemaType } from "@kafkajs/confluent-schema-registry";
import { serve } from "./protocol.mjs";

/** @import {Request} from "./protocol.mjs" */

/** @param {Request} request */
function connect({ url, user, password }) {
  return new SchemaRegistry({ host: url, auth: user ? { username: user, password } : undefined });
}

/** @param {Request} request */
async function serialize(request) {
  const client = connect(request);
  const subject = `${request.topic}-value`;
  if (!request.autoRegister) {
    // getRegistryIdBySchema does not send references.
    return client.encode(await client.getLatestSchemaId(subject), request.value);
  }

  const { schema, schemaType, references } = request.schema;
  const { id } = await client.register({ type: SchemaType[schemaType], schema, references }, { subject });
  return client.encode(id, request.value);
}

await serve(serialize, (request, data) => connect(request).decode(data));
