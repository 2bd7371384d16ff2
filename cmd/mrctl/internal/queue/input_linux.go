package queue

import (
	"bytes"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// openInput returns a command's stdin as a file in memory. From a pipe, the command of a killed
// worker would read only the start of a large record, and take it for the whole.
func openInput(input *bytes.Buffer) (io.ReadCloser, error) {
	fd, err := unix.MemfdCreate("job", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}

	file := os.NewFile(uintptr(fd), "job")
	if _, err := file.WriteAt(input.Bytes(), 0); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}
