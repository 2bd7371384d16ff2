// Package schema defines what the schema registry needs from a schema language. Package formats
// implements it for Avro, Protobuf and JSON Schema.
package schema
