package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// goTestSuite runs a client's own tests from the compiled binary bin/kafka/SUITE.test.
type goTestSuite struct {
	binary                   string   // name of the suite whose test binary to run; empty means this suite
	runPattern, shortPattern string   // -test.run patterns: for a full run, and optionally for a -short run
	env                      []string // added to the inherited environment
	// config is written to the file configName in the tests' working directory.
	configName, config string
}

// timeoutMargin makes the test binary time out before the suite does, so that it prints its
// goroutine stacks.
const timeoutMargin = 10 * time.Second

func (g goTestSuite) outcomes(ctx context.Context, r *fixture, suite string) (testOutcomes, error) {
	if g.config != "" {
		if err := os.WriteFile(filepath.Join(r.dir, g.configName), []byte(g.config), 0o644); err != nil {
			return nil, err
		}
	}
	deadline, _ := ctx.Deadline() // Every suite has a deadline.
	args := []string{"-test.v", "-test.count=1", fmt.Sprintf("-test.timeout=%v", time.Until(deadline)-timeoutMargin), "-test.run=" + g.pattern(r.options)}
	if left := r.expectedFailures.skipPattern(); left != "" {
		args = append(args, "-test.skip="+left)
	}
	cmd := r.command(ctx, filepath.Join(r.bin, "kafka", cmp.Or(g.binary, suite)+".test"), args...)
	cmd.Env = append(os.Environ(), g.env...)
	return r.runTestBinary(cmd)
}

func (g goTestSuite) pattern(o options) string {
	switch {
	case o.run != "":
		return o.run
	case o.short && g.shortPattern != "":
		return g.shortPattern
	}
	return g.runPattern
}

// runTestBinary runs a program whose output has the format of `go test -v`, and parses that output.
func (r *fixture) runTestBinary(cmd *exec.Cmd) (testOutcomes, error) {
	output, err := os.Create(filepath.Join(r.dir, outputFile))
	if err != nil {
		return nil, err
	}
	defer output.Close() // This process only reads the file.
	cmd.Stdout, cmd.Stderr = output, output
	_ = cmd.Run() // A failed test makes Run fail; the outcomes come from the output.
	if _, err := output.Seek(0, 0); err != nil {
		return nil, err
	}
	return readOutcomes(output)
}
