package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// healthProblem is one problem that `mrctl cluster health` reports, with its cause and suggested
// fix.
type healthProblem struct{ What, Why, Try string }

type healthReport struct {
	Healthy bool
	Reasons []healthProblem
}

const exitUnhealthy = 10 // exit code of `mrctl cluster health` for an unhealthy cluster

// queryHealth returns the output of `mrctl cluster health`. An unhealthy cluster is not an error.
func (c *cluster) queryHealth(ctx context.Context) (h healthReport, err error) {
	cmd := c.MrctlCommand(ctx, "cluster", "health", "-o", "json", "--timeout", "5s")
	out, err := cmd.Output()
	code := cmd.ProcessState.ExitCode()
	if code != 0 && code != exitUnhealthy {
		return h, fmt.Errorf("mrctl cluster health: %w", err)
	}
	if err := json.Unmarshal(out, &h); err != nil {
		return h, fmt.Errorf("mrctl cluster health printed %q: %w", out, err)
	}
	if h.Healthy != (code == 0) || h.Healthy != (len(h.Reasons) == 0) {
		return h, fmt.Errorf("mrctl cluster health ended with %d and printed %s", code, out)
	}
	return h, nil
}

// waitForHealthProblem waits until `mrctl cluster health` reports a problem that matches the
// regular expression pattern.
func (c *cluster) waitForHealthProblem(ctx context.Context, pattern string) (found healthProblem, err error) {
	ctx, cancel := context.WithTimeout(ctx, healthWaitMax)
	defer cancel()

	re := regexp.MustCompile(pattern)
	var last healthReport
	err = waitUntil(ctx, fmt.Sprintf("health reports %q", pattern), func() (bool, error) {
		h, err := c.queryHealth(ctx)
		if err != nil { // Retry, because mrctl may have queried a node that is down or stalled.
			return false, nil
		}

		last = h
		for _, r := range h.Reasons {
			if re.MatchString(r.What) {
				found = r
				return true, nil
			}
		}

		return false, nil
	})
	if err != nil {
		return found, fmt.Errorf("%w; last health report: %+v", err, last)
	}

	logProgress("health: %s; because %s; try: %s", found.What, found.Why, found.Try)
	return found, nil
}

// commandsInSuggestedFix extracts the shell commands from remedy, the advice that `mrctl cluster
// health` prints for a problem. A command starts at "mrctl" or "multiraftd", and ends at the next
// punctuation mark or " or ".
func commandsInSuggestedFix(remedy string) (commands []string) {
	for {
		i := strings.Index(remedy, "mrctl ")
		if j := strings.Index(remedy, "multiraftd "); i < 0 || j >= 0 && j < i {
			i = j
		}
		if i < 0 {
			return commands
		}

		remedy = remedy[i:]
		end := len(remedy)
		for _, stop := range []string{", ", "; ", ". ", " or "} {
			if k := strings.Index(remedy, stop); k >= 0 {
				end = min(end, k)
			}
		}

		commands = append(commands, remedy[:end])
		remedy = remedy[end:]
	}
}

// runSuggestedCommand runs a command that `mrctl cluster health` suggested, in a shell.
// replacements holds pairs of a placeholder and its value.
func (c *cluster) runSuggestedCommand(ctx context.Context, binDir, line string, replacements ...string) error {
	binDir, err := filepath.Abs(binDir)
	if err != nil {
		return err
	}

	line = strings.NewReplacer(replacements...).Replace(line)
	logProgress("typed: %s", line)
	cmd := exec.CommandContext(ctx, "sh", "-ec", line)
	cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"), "MULTIRAFT_ADDR="+c.ClientAddrsFlagValue())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("typed in as printed, %q ended with %w: %s", line, err, out)
	}
	return nil
}
