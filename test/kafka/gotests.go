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

// goTests runs a client's own tests from the compiled binary bin/kafka/SUITE.test.
type goTests struct {
	binary     string   // the suite whose binary to use; empty means this suite's
	run, short string   // -test.run patterns; short, if set, replaces run with -short
	env        []string // added to the inherited environment
	// config is written to the file configName in the tests' working directory.
	configName, config string
}

// timeoutMargin makes the test binary time out before the suite does, so that it prints its
// goroutine stacks.
const timeoutMargin = 10 * time.Second

func (g goTests) outcomes(ctx context.Context, r *fixture, suite string) (outcomes, error) {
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

func (g goTests) pattern(o options) string {
	switch {
	case o.run != "":
		return o.run
	case o.short && g.short != "":
		return g.short
	}
	return g.run
}

// runTestBinary runs a program whose output has the format of `go test -v`, and parses that output.
func (r *fixture) runTestBinary(cmd *exec.Cmd) (outcomes, error) {
	output, err := os.Create(filepath.Join(r.dir, outputFile))
	if err != nil {
		return nil, err
	}
	defer output.Close() // This process only reads the file.
	cmd.Stdout, cmd.Stderr = output, output
	_ = cmd.Run() // A failed test is an error here, but the outcomes come from the output.
	if _, err := output.Seek(0, 0); err != nil {
		return nil, err
	}
	return readOutcomes(output)
}
