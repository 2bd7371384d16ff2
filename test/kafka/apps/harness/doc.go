// Package harness supports tests that run Java applications against multiraftd. It starts a cluster
// of real processes with Kafka listeners, starts and kills JVMs, and inspects topics over the Kafka
// protocol. All processes are killed when the test ends.
//
// It does not build or download anything, and imports no product code.
package harness
