// Package validation checks the records of a batch against a topic's schema rules.
//
// It does no I/O and never waits. The caller provides a state of the registry, and repeats the check
// with a newer state if the result may change. Package node/internal/registryapi does that for a node.
package validation
