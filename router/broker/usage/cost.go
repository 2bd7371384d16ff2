package usage

import "time"

// These are the parts of a request's estimated CPU time.
const (
	requestTime = 20 * time.Microsecond
	// recordByteTime applies to the messages that carry records, which are mostly copied.
	recordByteTime = time.Nanosecond
	// fieldByteTime applies to all other messages, whose fields are looked up and encoded one by one.
	fieldByteTime = 20 * time.Nanosecond

	// ConnectionTime covers accepting a connection and its login, and HandshakeTime covers TLS.
	ConnectionTime = 300 * time.Microsecond
	HandshakeTime  = time.Millisecond
	// PartitionChangeTime covers creating or deleting one partition.
	PartitionChangeTime = time.Millisecond
)

// EstimateTime returns the request time of a request, given the bytes of its request and response
// that are records and that are not.
func EstimateTime(recordBytes, fieldBytes int) time.Duration {
	return requestTime + time.Duration(recordBytes)*recordByteTime + time.Duration(fieldBytes)*fieldByteTime
}
