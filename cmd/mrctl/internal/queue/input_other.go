//go:build !linux

package queue

import (
	"bytes"
	"io"
)

// openInput returns a command's stdin, which os/exec copies through a pipe.
func openInput(input *bytes.Buffer) (io.ReadCloser, error) { return io.NopCloser(input), nil }
