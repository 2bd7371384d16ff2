// Package multiraftv1 holds the messages and services of the public gRPC API, which docs/grpc.md
// describes. Most of it is generated from the .proto files in this directory.
package multiraftv1
