// Package examples checks that the Go examples work in a user's module, which cannot import the
// project's internal packages. It covers the package examples, the programs in examples/, and the
// program in docs/go-client.md.
//
// The examples of the last release define the API that must keep working, so
// `make test-release-examples` compiles them too. That needs the git history.
package examples
