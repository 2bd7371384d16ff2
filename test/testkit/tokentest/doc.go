// Package tokentest issues OAuth tokens that the nodes of a test accept. It needs no identity provider,
// because the nodes read the public key from a file.
package tokentest
