// Package issue creates a private CA for a cluster and signs node and client certificates with it.
// Keys are ECDSA P-256, and all files are PEM. It is meant for users who have no CA yet: it keeps
// no record of issued certificates and cannot revoke them. It never overwrites a file.
//
// The package starts no goroutine.
package issue
