//go:build !linux

package output

import (
	"context"
	"os"
)

// shrinkPipeToOnePage does nothing and returns false on this platform. On Linux, mrctl shrinks the
// stdout pipe in order to detect when the pipe is empty.
func shrinkPipeToOnePage(context.Context, *os.File) bool { return false }

func waitPipeEmpty(context.Context, *os.File) bool { return true }
