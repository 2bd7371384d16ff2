// Package offsetrecords encodes committed offsets and consumer groups as the records of Kafka's topic
// __consumer_offsets. It keeps that format out of the protocol-neutral packages.
package offsetrecords
