// Package examples runs the quick start and the programs in examples/ as a user would: outside the
// repository, and beside "multiraftd dev". Run it with "make test-examples".
package examples
