package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// clientCheck is one test of a client program that has no test suite of its own.
type clientCheck struct {
	name          string
	skipWhenShort bool // skipped with -short
	run           func(ctx context.Context, r *fixture) error
}

// clientCheckSuite is a suite whose checks run sequentially.
type clientCheckSuite []clientCheck

// checkTimeout limits one client check. It is generous, because some checks start five Java
// processes, and each start takes seconds.
const checkTimeout = 2 * time.Minute

func (all clientCheckSuite) runTests(ctx context.Context, r *fixture, _ string) (testOutcomes, error) {
	only, err := regexp.Compile(r.testPattern)
	if err != nil {
		return nil, err
	}

	output, err := os.Create(filepath.Join(r.dir, outputFile))
	if err != nil {
		return nil, err
	}

	got := testOutcomes{}
	for _, c := range all {
		if !only.MatchString(c.name) || c.skipWhenShort && r.shortMode {
			continue
		}
		got[c.name] = c.runAndReport(ctx, r, output)
	}

	return got, output.Close()
}

func (c clientCheck) runAndReport(ctx context.Context, r *fixture, output io.Writer) testOutcome {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	begun := time.Now()
	o := passed
	err := c.run(ctx, r)
	if err != nil {
		o = failed
		fmt.Fprintln(output, err)
	}

	fmt.Fprintf(output, "--- %s: %s (%.2fs)\n", o, c.name, time.Since(begun).Seconds())
	return o
}

// runProgram runs a program with input on stdin and returns its stdout. The program must succeed.
func (r *fixture) runProgram(ctx context.Context, input, program string, args ...string) (string, error) {
	cmd := r.command(ctx, program, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s%s",
			program, strings.Join(args, " "), errors.Join(err, ctx.Err()), &stdout, &stderr)
	}
	return stdout.String(), nil
}

// distinctLines returns n distinct, compressible lines.
func distinctLines(n int) string {
	var all strings.Builder
	for i := range n {
		fmt.Fprintf(&all, "a line like all the others, and this is number %d\n", i)
	}
	return all.String()
}

// checkSameLines checks that got has exactly the lines of want. The order is ignored, because
// partitions are read concurrently.
func checkSameLines(got, want string) error {
	missing := map[string]int{}
	for line := range strings.Lines(want) {
		missing[line]++
	}

	for line := range strings.Lines(got) {
		missing[line]--
		if missing[line] < 0 {
			return fmt.Errorf("read once too often, or never written: %q", line)
		}
		if missing[line] == 0 {
			delete(missing, line)
		}
	}

	if len(missing) > 0 {
		return fmt.Errorf("%d lines were written and not read", len(missing))
	}
	return nil
}
