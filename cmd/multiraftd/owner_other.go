//go:build !unix

package main

// copyOwner does nothing on systems without Unix file ownership.
func copyOwner(_, _ string) error { return nil }
