// Package packing provides a gRPC protobuf codec and a buffer pool that are tuned for large
// messages. Nodes, clients and tools all use them.
package packing
