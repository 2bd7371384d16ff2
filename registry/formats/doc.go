// Package formats parses Avro, Protobuf and JSON Schema for the schema registry.
//
// Schemas and records are untrusted. Parse enforces the size limits and converts panics to errors,
// so callers must use it instead of the parsers in the subpackages. Nothing here reads a file or a
// URL. Only the encoder for JSON Schema uses the clock, and a timer goroutine that stops by itself.
// The caller limits the number of concurrent calls.
package formats
