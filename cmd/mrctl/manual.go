//go:build manual

package main

import "github.com/multiraftd/multiraftd/cmd/manual"

func init() {
	root := newRoot(&options{})
	addBuiltins(root)
	manual.Main(root)
}
