// Package audit produces the outcome lines of the audit log: one line for each administrative
// action, with its operation, its target and its outcome.
//
// Two nodes can take part in an action, and each has one duty:
//
//	Call     The node that executes the action logs a success, as done or unchanged. Only that node
//	         knows whether anything changed. The broker starts a Call for each request that it
//	         routes to a leader.
//	Request  The node that the client is connected to logs everything else: refused, failed and
//	         unknown outcomes, and Kafka requests that needed no work. The gRPC and Kafka adapters
//	         start a Request for each administrative request. The web console and the HTTP API pass
//	         through the gRPC adapter.
//
// A change is therefore logged even if the node that forwarded it has crashed. If the response is
// lost, the log has both an unknown line and the line that resolves it.
//
// The tables in package rpcs define which gRPC requests are administrative, and describe them. A
// successful request is logged as done, unless the metadata state machine or the handler reports
// otherwise through [SetChangedNothing].
//
// The package sends its events to an access.Authorizer. It starts no goroutine and does no I/O.
package audit
