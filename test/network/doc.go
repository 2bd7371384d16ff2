// Package network tests what clients see while links between nodes fail or are slow. The clusters
// run in the test process, with TLS and ACLs. The package has only tests.
package network
