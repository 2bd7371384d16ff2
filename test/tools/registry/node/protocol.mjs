// test/registry/clients/driver_test.go defines the protocol.
import { Buffer } from "node:buffer";
import process from "node:process";
import { createInterface } from "node:readline";

/**
 * @typedef {{name: string, subject: string, version: number}} Reference
 * @typedef {object} Request
 * @property {"serialize" | "deserialize"} action
 * @property {string} url
 * @property {string} user
 * @property {string} password
 * @property {string} topic
 * @property {boolean} autoRegister
 * @property {{schema: string, schemaType: "AVRO" | "JSON" | "PROTOBUF", references?: Reference[]}} schema
 * @property {string} message
 * @property {import("@bufbuild/protobuf").JsonValue} value
 * @property {string} data
 */

/**
 * Responds to each line of standard input.
 * @param {(request: Request) => Promise<Buffer>} serialize
 * @param {(request: Request, data: Buffer) => Promise<unknown>} deserialize
 */
export async function serve(serialize, deserialize) {
  for await (const line of createInterface({ input: process.stdin })) {
    /** @type {Request} */
    const request = JSON.parse(line);
    let response;
    try {
      if (request.action === "serialize") {
        response = { data: (await serialize(request)).toString("base64") };
      } else {
        response = { value: await deserialize(request, Buffer.from(request.data, "base64")) };
      }
    } catch (error) {
      response = { error: String(error) };
    }

    process.stdout.write(JSON.stringify(response) + "\n");
  }
}
