// Package protocol checks that the Python example in docs/grpc.md works. The test extracts the
// example, generates the stubs with the page's command, and runs the client against three node
// processes while it kills the partition leader.
//
// It has no code outside its tests.
package protocol
