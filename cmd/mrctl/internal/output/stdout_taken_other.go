//go:build !linux

package output

import (
	"context"
	"os"
)

// narrow is for systems that say when a pipe was read empty.
func narrow(context.Context, *os.File) bool { return false }

func emptied(context.Context, *os.File) bool { return true }
