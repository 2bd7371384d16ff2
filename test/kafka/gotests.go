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
	testBinaryName string // the name of another suite whose test binary this suite runs, or empty
	// runPattern is the -test.run pattern. If shortModeRunPattern is set, it is used instead under
	// -short.
	runPattern, shortModeRunPattern string
	env                             []string // added to the inherited environment
	// configText is written to the file configFileName in the tests' working directory.
	configFileName, configText string
}

// testBinaryTimeoutMargin makes a client's Go test binary time out this long before the suite's own
// timeout kills it. The binary then has time to print its goroutine stacks.
const testBinaryTimeoutMargin = 10 * time.Second

func (g goTestSuite) runTests(ctx context.Context, r *fixture, suite string) (testOutcomes, error) {
	if g.configText != "" {
		if err := os.WriteFile(filepath.Join(r.dir, g.configFileName), []byte(g.configText), 0o644); err != nil {
			return nil, err
		}
	}

	deadline, _ := ctx.Deadline() // The context always has a deadline, the suite's timeout.
	args := []string{
		"-test.v",
		"-test.count=1",
		fmt.Sprintf("-test.timeout=%v", time.Until(deadline)-testBinaryTimeoutMargin),
		"-test.run=" + g.selectRunPattern(r.options),
	}

	if left := r.expectedFailures.skipPattern(); left != "" {
		args = append(args, "-test.skip="+left)
	}

	cmd := r.command(ctx, filepath.Join(r.binDir, "kafka", cmp.Or(g.testBinaryName, suite)+".test"), args...)
	cmd.Env = append(os.Environ(), g.env...)
	return r.runTestBinary(cmd)
}

func (g goTestSuite) selectRunPattern(o options) string {
	switch {
	case o.testPattern != "":
		return o.testPattern
	case o.shortMode && g.shortModeRunPattern != "":
		return g.shortModeRunPattern
	}
	return g.runPattern
}

// runTestBinary runs a program whose output has the format of `go test -v`, and parses that output.
func (r *fixture) runTestBinary(cmd *exec.Cmd) (testOutcomes, error) {
	output, err := os.Create(filepath.Join(r.dir, outputFile))
	if err != nil {
		return nil, err
	}
	defer output.Close() // A Close error does not matter: only the child process writes.

	cmd.Stdout = output
	cmd.Stderr = output
	// Exit code 1 means that a test failed, which the output shows. After a crash, tests are missing.
	if err := cmd.Run(); err != nil && cmd.ProcessState.ExitCode() != 1 {
		return nil, fmt.Errorf("the suite did not finish: %w; see %s", err, output.Name())
	}
	if _, err := output.Seek(0, 0); err != nil {
		return nil, err
	}
	return readOutcomes(output)
}
