// Package avro parses and compares Avro schemas, and decodes and encodes Avro records.
//
// Compatibility follows SchemaCompatibility of Apache Avro's Java library. The package has its own
// parser and decoder, because github.com/twmb/avro expands nested record defaults in exponential
// time and has no limit on the total size of a decoded record.
package avro
