// Package schemarules defines the terms of schema validation on produce: the rules that a topic's
// settings impose, and the ways in which a record can break them.
//
// The broker, the schema registry and the tools share these types. Package registry/validation applies
// the rules to records.
package schemarules
