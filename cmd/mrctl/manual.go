//go:build manual

package main

import "github.com/multiraftd/multiraftd/cmd/internal/mangen"

func init() {
	root := newRoot(&options{})
	addBuiltins(root)
	mangen.Main(root)
}
