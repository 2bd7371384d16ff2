// Package protocol checks that the Python example in docs/grpc.md works. The test extracts the
// example and generates the gRPC stubs with the command given in that document. It then runs the
// client against three node processes while it kills the partition leader.
//
// It has no code outside its tests.
package protocol
