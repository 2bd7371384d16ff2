package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

var (
	//go:embed read_offsets.py
	pythonReaderSource []byte
	//go:embed ReadOffsets.java
	javaReaderSource []byte
)

const (
	compactedTopic = "compacted"
	// overwrittenKey is the key of the topic's last record, and of every record that compaction
	// removes.
	overwrittenKey = "replaced"
)

// compactedBatchLayouts describes the record batches that the test writes with each codec. Each
// character is a record: compaction keeps "k", and removes "x" and "X". The test also starts a
// consumer at each "X". These layouts make consumers start in four kinds of gap:
//   - between two kept records of a batch;
//   - after a batch's last kept record;
//   - in a batch that is removed completely;
//   - before a batch's first kept record.
var compactedBatchLayouts = []string{"kXxkX", "xXx", "xXkk"}

// compactedLog holds the records that the test writes to compactedTopic's only partition, and the
// records that should remain after compaction.
type compactedLog struct {
	// The batches to write, in the input format of the goclients producer program.
	producerInput string
	// records holds the output line that a consumer should print for each offset: "OFFSET KEY
	// VALUE\n", or "" if compaction removes the record.
	records      []string
	startOffsets []int
}

func newCompactedLog() *compactedLog {
	l := &compactedLog{startOffsets: []int{0}}
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		for _, batch := range compactedBatchLayouts {
			l.addBatch(codec, batch)
		}
	}
	l.addBatch("none", "r")
	return l
}

// addBatch adds a record batch to the log. Each character of the batch string is one record:
//   - "k" has a unique key, so compaction keeps it.
//   - "x" has the key overwrittenKey, so compaction removes it.
//   - "X" is like "x", and the test also starts a consumer at its offset.
//   - "r" is the last record with overwrittenKey, so compaction keeps it.
func (l *compactedLog) addBatch(codec, batch string) {
	l.producerInput += codec
	for _, kind := range batch {
		offset := len(l.records)
		key := overwrittenKey
		if kind == 'k' {
			key = fmt.Sprint("key", offset)
		}

		// Use a repetitive value, because a producer compresses a batch only if that saves space.
		value := strings.Repeat(fmt.Sprint(codec, "-", offset, "-"), 20)
		l.producerInput += " " + key + "=" + value
		l.records = append(l.records, "")

		switch kind {
		case 'k', 'r':
			l.records[offset] = fmt.Sprintln(offset, key, value)
		case 'X':
			l.startOffsets = append(l.startOffsets, offset)
		}
	}
	l.producerInput += "\n"
}

// compactionSuite checks that each client can start reading at an offset whose record compaction
// has removed. The client must then read exactly the remaining records. All clients share one
// topic.
type compactionSuite struct{}

func (compactionSuite) runTests(ctx context.Context, r *fixture, suite string) (testOutcomes, error) {
	l := newCompactedLog()
	goClients := filepath.Join(r.binDir, "kafka", "goclients")
	if err := errors.Join(os.WriteFile(filepath.Join(r.dir, "read_offsets.py"), pythonReaderSource, 0o644),
		os.WriteFile(filepath.Join(r.dir, "ReadOffsets.java"), javaReaderSource, 0o644)); err != nil {
		return nil, err
	}
	if _, err := r.runProgram(ctx, l.producerInput, goClients, "create", seedBrokers(), compactedTopic); err != nil {
		return nil, err
	}
	if err := l.waitUntilCompacted(ctx, r); err != nil {
		return nil, err
	}

	return clientCheckSuite{
		l.newReaderCheck("Java", "java", "-Xmx256m", "-XX:TieredStopAtLevel=1",
			"-cp", filepath.Join(r.binDir, "kafka", "java", "*"), "ReadOffsets.java"),
		{name: "StartsInGap/librdkafka", run: l.checkKcatFromAllOffsets},
		l.newReaderCheck("franz-go", goClients, "franz-go"),
		l.newReaderCheck("sarama", goClients, "sarama"),
		l.newReaderCheck("kafka-go", goClients, "kafka-go"),
		l.newReaderCheck("kafka-python", "/usr/bin/python3", "read_offsets.py"),
	}.runTests(ctx, r, suite)
}

func (l *compactedLog) waitUntilCompacted(ctx context.Context, r *fixture) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()

	var readErr error
	if err := waitUntil(ctx, func() bool {
		readErr = l.checkKcatFromOffset(ctx, r, 0)
		return readErr == nil
	}); err != nil {
		return fmt.Errorf("waiting for compaction: %w", errors.Join(err, readErr))
	}

	return nil
}

// newReaderCheck returns a check that runs a consumer program. It appends these arguments to args:
// the seed brokers, the topic, the end offset and all start offsets. For each start offset, the
// program must print the records from there to the end offset.
func (l *compactedLog) newReaderCheck(client, program string, args ...string) clientCheck {
	args = slices.Concat(args, []string{seedBrokers(), compactedTopic, strconv.Itoa(len(l.records))})
	for _, start := range l.startOffsets {
		args = append(args, strconv.Itoa(start))
	}

	return clientCheck{name: "StartsInGap/" + client, run: func(ctx context.Context, r *fixture) error {
		got, err := r.runProgram(ctx, "", program, args...)
		if err != nil {
			return err
		}
		return l.checkRecords(got, l.startOffsets...)
	}}
}

func (l *compactedLog) checkKcatFromAllOffsets(ctx context.Context, r *fixture) (err error) {
	for _, start := range l.startOffsets {
		err = errors.Join(err, l.checkKcatFromOffset(ctx, r, start))
	}
	return err
}

func (l *compactedLog) checkKcatFromOffset(ctx context.Context, r *fixture, start int) error {
	got, err := r.runProgram(ctx, "", "kcat", "-b", seedBrokers(), "-t", compactedTopic, "-p", "0", "-C",
		"-o", strconv.Itoa(start), "-e", "-q",
		"-X", "auto.offset.reset=error", "-X", "fetch.wait.max.ms=10", "-f", `%o %k %s\n`)
	if err != nil {
		return err
	}
	return l.checkRecords(got, start)
}

// checkRecords checks the output of a client that has read the compacted topic once from each start
// offset. Each read must have printed exactly the surviving records from that offset on, in order.
func (l *compactedLog) checkRecords(output string, startOffsets ...int) error {
	for _, start := range startOffsets {
		for _, want := range l.records[start:] {
			rest, found := strings.CutPrefix(output, want)
			if !found {
				return fmt.Errorf("reading from offset %d: got %.50q, want %.50q", start, output, want)
			}
			output = rest
		}
	}

	if output != "" {
		return fmt.Errorf("unexpected output after the last record: %.50q", output)
	}
	return nil
}
