package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"strings"
)

// recordPayloadMarker appears in every record that numberedLine returns, so that faultProxy can
// find record payloads in a snapshot stream.
var recordPayloadMarker = []byte("all work and no play makes jack a dull boy")

const lineBytes = 1000

// numberedLine returns record n of a single-partition topic. It is mostly random, so that
// compression barely reduces its size on disk.
func numberedLine(n int) []byte {
	// printable has 64 characters, so each character encodes 6 random bits.
	const printable = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+/"
	l := append(fmt.Appendf(make([]byte, 0, lineBytes+1), "%010d %s ", n, recordPayloadMarker),
		make([]byte, lineBytes)...)[:lineBytes]
	random := rand.NewPCG(uint64(n), 0)

	for i := 12 + len(recordPayloadMarker); i < lineBytes; {
		for bits, k := random.Uint64(), 0; k < 10 && i < lineBytes; i, k, bits = i+1, k+1, bits>>6 {
			l[i] = printable[bits&63]
		}
	}
	return l
}

// appendNumberedLines appends the lines numbered [from, to) with mrctl.
func (c *cluster) appendNumberedLines(ctx context.Context, topic string, from, to int) error {
	cmd := c.MrctlCommand(ctx, "append", topic, "--partition", "0")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return fmt.Errorf("making a pipe: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting mrctl append: %w", err)
	}

	w := bufio.NewWriterSize(in, 32<<10)
	for n := from; n < to && err == nil; n++ {
		_, err = w.Write(append(numberedLine(n), '\n'))
	}

	err = errors.Join(err, w.Flush(), in.Close())
	if ended := cmd.Wait(); ended != nil {
		return fmt.Errorf("mrctl append: %w: %s", ended, stderr.String())
	}
	return err
}

// readAndVerifyLines makes node the leader of a single-partition topic and reads the whole
// partition from it. Line i must be at offset i, and the last line must be number n-1.
// readAndVerifyLines returns the number of lines read.
func (c *cluster) readAndVerifyLines(ctx context.Context, topic string, node, n, retentionBytes int) (int, error) {
	if _, err := c.runMrctl(ctx, "partition", "transfer-leader", topic, "0", "--to", fmt.Sprint(node)); err != nil {
		return 0, err
	}

	cmd := c.Command(ctx, "mrctl", "--addr", c.ClientAddr(node), "read", topic, "--partition", "0", "--from", "start",
		"--to", "end", "--print", "offset,key,value")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, fmt.Errorf("making a pipe: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("starting mrctl read: %w", err)
	}

	first, got, bad := verifyNumberedLines(out)
	if bad != nil {
		bad = errors.Join(bad, killProcess(cmd))
	}
	if err := cmd.Wait(); err != nil || bad != nil {
		return 0, errors.Join(bad, fmt.Errorf("mrctl read: %w: %s", err, stderr.String()))
	}
	if first+got != n || got == 0 {
		return 0, fmt.Errorf("lines %d to %d were read, the last should be %d", first, first+got-1, n-1)
	}
	if first > 0 && got*lineBytes < retentionBytes/2 { // retention counts overhead, and deletes whole entries
		return 0, fmt.Errorf("only %d lines are left, with a retention of %d bytes", got, retentionBytes)
	}
	return got, nil
}

func killProcess(cmd *exec.Cmd) error { return cmd.Process.Kill() }

// verifyNumberedLines checks that the offsets in r are consecutive, and that offset i holds
// numberedLine(i). It returns the first offset and the line count.
func verifyNumberedLines(r io.Reader) (first, count int, err error) {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		offset, value, ok := strings.Cut(lines.Text(), "\t\t")
		n, err := strconv.Atoi(offset)
		switch {
		case err != nil || !ok:
			return first, count, fmt.Errorf("not offset, no key, value: %.100q", lines.Text())
		case count == 0:
			first = n
		case n != first+count:
			return first, count, fmt.Errorf("offset %d where %d should be", n, first+count)
		}

		if value != string(numberedLine(n)) {
			return first, count, fmt.Errorf("line %d is not as it was appended: %.100q", n, value)
		}
		count++
	}
	return first, count, lines.Err()
}
