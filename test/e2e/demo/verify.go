package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
)

// verifyOnePartition checks that the partition's records equal the input byte for byte. It leaves
// them in the file "output".
func verifyOnePartition(ctx context.Context, p *failoverRun) error {
	path := filepath.Join(p.dir, "output")
	out, err := os.Create(path)
	if err != nil {
		return fmt.Errorf("creating the output: %w", err)
	}

	err = p.readPartition(ctx, 0, "value", func(r io.Reader) error {
		_, err := io.Copy(out, r)
		return err
	})
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}

	// Run the cmp command, so that a user can repeat the same check by hand.
	if diff, err := exec.CommandContext(ctx, "cmp", p.input.path, path).CombinedOutput(); err != nil {
		return fmt.Errorf("the output is not the input: %s(%w)", diff, err)
	}

	printResult("%s: cmp: %d records read back, identical", p, p.input.lines)
	return nil
}

// verifyThreePartitions checks that every partition has the offsets 0..n-1, and that all records
// together equal the input lines in some order.
func verifyThreePartitions(ctx context.Context, p *failoverRun) error {
	var got [][]byte
	for partition := range p.partitions {
		before := len(got)
		err := p.readPartition(ctx, partition, "offset,key,value", func(r io.Reader) error {
			values, err := readConsecutiveRecords(r)
			got = append(got, values...)
			return err
		})
		if err != nil {
			return fmt.Errorf("partition %d: %w", partition, err)
		}

		printResult("%s: partition %d has offsets 0..%d, each once", p, partition, len(got)-before-1)
		if len(got) == before {
			return fmt.Errorf("partition %d is empty: the records were not spread", partition)
		}
	}

	file, err := os.ReadFile(p.input.path)
	if err != nil {
		return fmt.Errorf("reading the input again: %w", err)
	}
	if err := checkSameElements(bytes.Split(bytes.TrimSuffix(file, []byte("\n")), []byte("\n")), got); err != nil {
		return err
	}

	printResult("%s: sorted, %d records equal the %d lines of the input", p, len(got), p.input.lines)
	return nil
}

// readPartition runs `mrctl read` on a whole partition and passes its stdout to consume.
func (p *failoverRun) readPartition(
	ctx context.Context, partition int, format string, consume func(io.Reader) error,
) error {
	cmd := p.cluster.MrctlCommand(ctx, "read", p.topic, "--partition", fmt.Sprint(partition), "--from", "start",
		"--to", "end", "--print", format)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.StdoutPipe()
	if err != nil {
		return fmt.Errorf("making a pipe: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("starting mrctl read: %w", err)
	}

	consumed := consume(bufio.NewReaderSize(out, ioBufferBytes))
	if consumed != nil {
		consumed = errors.Join(consumed, cmd.Process.Kill())
	}
	if err := cmd.Wait(); err != nil {
		return errors.Join(consumed, fmt.Errorf("mrctl read: %w: %s", err, lastLine(stderr.String())))
	}
	return consumed
}

// readConsecutiveRecords parses tab-separated lines of offset, key and value, and returns the
// values. The offsets must count up from 0.
func readConsecutiveRecords(r io.Reader) ([][]byte, error) {
	var values [][]byte
	for lines := bufio.NewReaderSize(r, ioBufferBytes); ; {
		line, err := lines.ReadBytes('\n')
		if err == io.EOF && len(line) == 0 {
			return values, nil
		}
		if err != nil && err != io.EOF {
			return nil, fmt.Errorf("reading records: %w", err)
		}

		fields := bytes.SplitN(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"), 3)
		if len(fields) != 3 {
			return nil, fmt.Errorf("not offset, key, value: %q", line)
		}
		if string(fields[0]) != strconv.Itoa(len(values)) {
			return nil, fmt.Errorf("offset %q where %d should be", fields[0], len(values))
		}
		values = append(values, fields[2])
	}
}

// checkSameElements checks that both slices have the same elements. It sorts them in place.
func checkSameElements(want, got [][]byte) error {
	slices.SortFunc(want, bytes.Compare)
	slices.SortFunc(got, bytes.Compare)
	for i := range min(len(want), len(got)) {
		if !bytes.Equal(want[i], got[i]) {
			return fmt.Errorf("sorted, line %d is %.200q, not %.200q", i, got[i], want[i])
		}
	}

	if len(want) != len(got) {
		return fmt.Errorf("%d records read, %d lines appended", len(got), len(want))
	}
	return nil
}
