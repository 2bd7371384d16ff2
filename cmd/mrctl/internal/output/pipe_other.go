//go:build !linux

package output

import (
	"context"
	"os"
)

// shrinkPipe returns false, because mrctl can detect an empty pipe only on Linux.
func shrinkPipe(context.Context, *os.File) bool { return false }

func waitDrained(context.Context, *os.File) bool { return true }
