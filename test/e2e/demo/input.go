package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const ioBufferBytes = 1 << 20

// inputFile describes a file of lines. The last line ends in "\n" too, so that the file can be
// compared with the output of mrctl.
type inputFile struct {
	path             string
	lines            int
	bytes            int64
	longestLineBytes int
}

var errLineLimit = errors.New("enough lines")

// writeInput concatenates the Go toolchain's source files into the file path. It stops after
// linesMax lines; 0 means no limit.
func writeInput(ctx context.Context, path string, linesMax int) (inputFile, error) {
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return inputFile{}, fmt.Errorf("asking go for GOROOT: %w", err)
	}

	f, err := os.Create(path)
	if err != nil {
		return inputFile{}, fmt.Errorf("creating the input: %w", err)
	}

	w := &lineWriter{inputFile: inputFile{path: path}, out: bufio.NewWriterSize(f, ioBufferBytes), linesMax: linesMax}
	err = filepath.WalkDir(filepath.Join(strings.TrimSpace(string(root)), "src"), w.copyGoFileLines)
	if errors.Is(err, errLineLimit) {
		err = nil
	}
	if err = errors.Join(err, w.out.Flush(), f.Close()); err != nil {
		return inputFile{}, fmt.Errorf("writing the input: %w", err)
	}
	return w.inputFile, nil
}

type lineWriter struct {
	inputFile
	out      *bufio.Writer
	linesMax int // 0 means no limit
}

func (w *lineWriter) copyGoFileLines(path string, d fs.DirEntry, err error) error {
	if err != nil || !d.Type().IsRegular() || filepath.Ext(path) != ".go" {
		return err
	}

	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() // A Close error does not matter for a read-only file.

	for r := bufio.NewReader(f); ; {
		line, err := r.ReadString('\n')
		if err == io.EOF && line == "" {
			return nil
		}
		if err != nil && err != io.EOF {
			return err
		}
		if err := w.write(strings.TrimSuffix(line, "\n")); err != nil {
			return err
		}
	}
}

func (w *lineWriter) write(line string) error {
	w.lines = w.lines + 1
	w.bytes = w.bytes + int64(len(line)) + 1
	w.longestLineBytes = max(w.longestLineBytes, len(line))
	w.out.WriteString(line)
	if err := w.out.WriteByte('\n'); err != nil {
		return err
	}
	if w.lines == w.linesMax {
		return errLineLimit
	}
	return nil
}
