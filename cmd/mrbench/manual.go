//go:build manual

package main

import "github.com/multiraftd/multiraftd/cmd/internal/mangen"

func init() { mangen.Main(newRootCommand()) }
