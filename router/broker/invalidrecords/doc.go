// Package invalidrecords counts the records that fail schema validation on a node, and remembers their
// producers for health and the log.
package invalidrecords
