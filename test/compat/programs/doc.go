// Package programs checks that the public Go API stays compatible. It builds and runs user programs
// in a module outside the project: the program in docs/go-client.md, and the examples as of commit
// 7d1c418. No package or identifier that these programs use may ever be renamed. testdata/api holds
// the exported API of each release, and its protobuf schema from cluster version 8 on. `make lint`
// compares them with the current code. tools/apicheck describes how to record a release.
package programs
