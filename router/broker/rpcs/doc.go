// Package rpcs has one table for each public gRPC service, such as admin_service.go. A row, of type
// [RPC], defines everything about an RPC except its messages and its logic.
//
// The gRPC adapter authorizes each call by its row, and denies a call that has none. The adapter
// and the broker write the audit log from the same row. The broker does so for Kafka requests too,
// because the Kafka adapter calls it with gRPC request messages.
//
// `make gen` generates the handlers in router/grpcapi/handlers_gen.go from the tables, and also
// the table of RPCs in docs/permissions.md. See generate_test.go.
//
// Package router/kafka has its own permission checks. Equivalent operations must require the same
// permissions in both protocols.
package rpcs
