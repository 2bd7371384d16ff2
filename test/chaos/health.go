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

// healthReason is one problem that `mrctl cluster health` reports, with its cause and suggested
// fix.
type healthReason struct{ What, Why, Try string }

type healthReport struct {
	Healthy bool
	Reasons []healthReason
}

const exitUnhealthy = 10 // exit code of `mrctl cluster health`

// queryHealth returns the output of `mrctl cluster health`. An unhealthy cluster is not an error.
func (c *cluster) queryHealth(ctx context.Context) (h healthReport, err error) {
	cmd := c.Ctl(ctx, "cluster", "health", "-o", "json", "--timeout", "5s")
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

// waitProblem waits until the health check reports a problem that matches the regular expression
// what.
func (c *cluster) waitProblem(ctx context.Context, what string) (found healthReason, err error) {
	ctx, cancel := context.WithTimeout(ctx, healthWaitMax)
	defer cancel()
	re := regexp.MustCompile(what)
	var last healthReport
	err = waitUntil(ctx, fmt.Sprintf("health reports %q", what), func() (bool, error) {
		h, err := c.queryHealth(ctx)
		if err != nil { // The queried node may be the faulty one.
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

// commandsInRemedy extracts the commands from a suggested fix. Each one runs from the name of a
// binary to the end of the phrase.
func commandsInRemedy(try string) (all []string) {
	for {
		i := strings.Index(try, "mrctl ")
		if j := strings.Index(try, "multiraftd "); i < 0 || j >= 0 && j < i {
			i = j
		}
		if i < 0 {
			return all
		}
		try = try[i:]
		end := len(try)
		for _, stop := range []string{", ", "; ", ". ", " or "} {
			if k := strings.Index(try, stop); k >= 0 {
				end = min(end, k)
			}
		}
		all = append(all, try[:end])
		try = try[end:]
	}
}

// runRemedy runs a suggested command in a shell. fill holds pairs of a placeholder and its value.
func (c *cluster) runRemedy(ctx context.Context, bin, line string, fill ...string) error {
	bin, err := filepath.Abs(bin)
	if err != nil {
		return err
	}
	line = strings.NewReplacer(fill...).Replace(line)
	logProgress("typed: %s", line)
	cmd := exec.CommandContext(ctx, "sh", "-ec", line)
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "MULTIRAFT_ADDR="+c.Addr())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("typed in as printed, %q ended with %w: %s", line, err, out)
	}
	return nil
}
