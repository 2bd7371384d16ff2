package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// kcatChecks returns the checks for Debian's kcat, which uses an old librdkafka.
func kcatChecks() (all clientCheckSuite) {
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		all = append(all, clientCheck{
			name: "ConsumesWhatItHasProducedWith/" + codec,
			run: func(ctx context.Context, r *fixture) error {
				const some = 2000
				topic := "kcat-" + codec
				if _, err := r.runProgram(ctx, distinctLines(some), "kcat", "-b", seedBrokers(), "-t", topic, "-P",
					"-z", codec); err != nil {
					return err
				}

				got, err := r.runProgram(ctx, "", "kcat", "-b", seedBrokers(), "-t", topic, "-C", "-e", "-q")
				if err != nil {
					return err
				}
				return checkSameLines(got, distinctLines(some))
			},
		})
	}
	return append(all, clientCheck{name: "TwoMembersOfAGroupShareATopic", run: checkKcatConsumerGroup})
}

// checkKcatConsumerGroup starts a consumer group of two kcat processes. It produces records once
// each has half of the partitions, and waits until together they have read every record.
func checkKcatConsumerGroup(ctx context.Context, r *fixture) error {
	const some = 2000
	// The metadata request (-L) creates the topic.
	if _, err := r.runProgram(ctx, "", "kcat", "-b", seedBrokers(), "-t", "kcat-shared", "-L"); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // Stop the kcat consumers, which never exit on their own.

	var members [2]*consumerProcess
	for i := range members {
		m, err := r.startConsumerProcess(ctx, fmt.Sprintf("member%d", i), "kcat", "-b", seedBrokers(), "-u", "-X",
			"auto.offset.reset=earliest", "-G", "kcat-readers", "kcat-shared")
		if err != nil {
			return err
		}
		members[i] = m
	}

	if err := waitUntil(ctx, func() bool {
		return members[0].hasAssignedPartitions(2) && members[1].hasAssignedPartitions(2)
	}); err != nil {
		return fmt.Errorf("the partitions are not shared: %w", err)
	}

	if _, err := r.runProgram(ctx, distinctLines(some), "kcat", "-b", seedBrokers(), "-t", "kcat-shared",
		"-P"); err != nil {
		return err
	}

	read := func() string { return members[0].readStdout() + members[1].readStdout() }
	if err := waitUntil(ctx, func() bool { return strings.Count(read(), "\n") >= some }); err != nil {
		return fmt.Errorf("%w; %w", err, checkSameLines(read(), distinctLines(some)))
	}
	return checkSameLines(read(), distinctLines(some))
}

// consumerProcess is a running consumer program, whose output goes to files. It runs until its
// context is done.
type consumerProcess struct{ stdoutFile, stderrFile string }

func (r *fixture) startConsumerProcess(
	ctx context.Context, name, program string, args ...string,
) (*consumerProcess, error) {
	m := &consumerProcess{filepath.Join(r.dir, name+".records"), filepath.Join(r.dir, name+".notes")}
	records, err := os.Create(m.stdoutFile)
	if err != nil {
		return nil, err
	}
	defer records.Close() // The child process has its own descriptors for both files.

	notes, err := os.Create(m.stderrFile)
	if err != nil {
		return nil, err
	}
	defer notes.Close()

	cmd := r.command(ctx, program, args...)
	cmd.Stdout = records
	cmd.Stderr = notes
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	// The result does not matter: the consumer runs until it is killed.
	go func() { _ = cmd.Wait() }()
	return m, nil
}

// hasAssignedPartitions reports whether kcat's latest logged assignment has the given number of
// partitions.
func (m *consumerProcess) hasAssignedPartitions(partitions int) bool {
	notes, _ := os.ReadFile(m.stderrFile) // The read cannot fail: startConsumerProcess created the file.
	_, last, _ := strings.Cut(string(notes[max(0, bytes.LastIndex(notes, []byte("assigned:"))):]), ":")
	return strings.Count(last, "kcat-shared [") == partitions
}

func (m *consumerProcess) readStdout() string {
	// Ignore a read error: it shows up as missing records, which fails the check.
	records, _ := os.ReadFile(m.stdoutFile)
	return string(records)
}

// waitUntil polls until condition returns true or ctx is done.
func waitUntil(ctx context.Context, condition func() bool) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()

	for !condition() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return nil
}
