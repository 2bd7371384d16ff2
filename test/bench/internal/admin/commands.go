package admin

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
)

const quotedOutputBytesMax = 1000

var httpClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}}

// wantText is the check of a command's output or of an HTTP response.
type wantText struct {
	text  string
	count int // minimum number of occurrences
}

func lines(count int) wantText { return wantText{"\n", count} }

// outputOp returns an operation that times produce and checks its output.
func outputOp(want wantText, produce func(context.Context) ([]byte, error)) operation {
	var output []byte
	return operation{
		run: func(ctx context.Context) (err error) {
			output, err = produce(ctx)
			return err
		},
		after: func(context.Context) error {
			return checkCount(fmt.Sprintf("times %q", want.text), bytes.Count(output, []byte(want.text)), want.count)
		},
	}
}

func (s *system) mrctlOp(want wantText, args ...string) operation {
	return outputOp(want, func(ctx context.Context) ([]byte, error) {
		return runCommand(s.Nodes.MrctlCommand(ctx, args...))
	})
}

// mrctlUntilOp returns an operation that starts a command which does not end by itself, and is timed
// until isDone succeeds.
func (s *system) mrctlUntilOp(isDone step, args ...string) operation {
	return backgroundOp(func(ctx context.Context) error {
		_, err := runCommand(s.Nodes.MrctlCommand(ctx, args...))
		if ctx.Err() != nil {
			return nil // The error only reports that the command was killed.
		}
		return err
	}, eventually(isDone))
}

// mrctlOffers reports whether the help of a command has a word. The baseline may lack a flag.
func (s *system) mrctlOffers(ctx context.Context, word string, command ...string) (bool, error) {
	help, err := runCommand(s.Nodes.MrctlCommand(ctx, append(command, "--help")...))
	return bytes.Contains(help, []byte(word)), err
}

func (s *system) kcatOp(want wantText, args ...string) operation {
	args = slices.Concat([]string{"-b", strings.Join(s.Brokers, ",")}, args)
	return outputOp(want, func(ctx context.Context) ([]byte, error) {
		return runCommand(exec.CommandContext(ctx, "kcat", args...))
	})
}

func runCommand(cmd *exec.Cmd) ([]byte, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("running %s: %w: %q", cmd, err, tail(append(output, stderr.Bytes()...)))
	}
	return output, nil
}

func tail(output []byte) []byte { return output[max(0, len(output)-quotedOutputBytesMax):] }

func (s *system) getOp(want wantText, path string) operation {
	return outputOp(want, func(ctx context.Context) ([]byte, error) {
		return s.sendHTTP(ctx, http.MethodGet, path, nil)
	})
}

// sendHTTP sends a request to the entry node. Any status other than 200 and 204 is an error.
func (s *system) sendHTTP(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.Nodes.HTTPAddr(s.entryNode)+path,
		bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")

	resp, err := httpClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() // A Close error does not matter after a read.

	output, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNoContent {
		err = fmt.Errorf("%s %s: HTTP status %s: %q", method, path, resp.Status, tail(output))
	}
	return output, err
}
