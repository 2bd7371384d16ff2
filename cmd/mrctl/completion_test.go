package main

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestCompletionScriptsAreValid(t *testing.T) {
	for shell, want := range map[string]string{
		"bash": "__start_mrctl",
		"zsh":  "#compdef mrctl",
		"fish": "complete -c mrctl",
	} {
		var out, errs bytes.Buffer
		code := run(t.Context(), []string{"completion", shell}, nil, &out, &errs)
		if code != cli.ExitOK || !strings.Contains(out.String(), want) || errs.Len() > 0 {
			t.Errorf("completion %s: exit code %d, %d bytes of script, stderr %q, want ExitOK, "+
				"%q in the script and empty stderr", shell, code, out.Len(), errs.String(), want)
		}

		path, err := exec.LookPath(shell)
		if err != nil {
			continue // the shell is not installed, so skip the syntax check
		}

		check := exec.CommandContext(t.Context(), path, "-n")
		check.Stdin = &out
		if text, err := check.CombinedOutput(); err != nil {
			t.Errorf("syntax check of the %s completion script failed: %v: %s", shell, err, text)
		}
	}
}

func TestCompletionOffersCommandsAndFlags(t *testing.T) {
	for _, tt := range []struct {
		args []string
		want []string
	}{
		{[]string{""},
			[]string{"topic", "produce", "consume", "cluster", "node", "partition", "group", "completion", "version"}},
		{[]string{"queue", ""}, []string{"create", "work", "dead", "retry"}},
		{[]string{"group", ""}, []string{"describe"}},
		{[]string{"acl", "allow", "User:ada", ""}, []string{"read", "write", "describe-configs"}},
		{[]string{"acl", "explain", "User:ada", "read", ""}, []string{"topic:", "group:", "cluster"}},
		{[]string{"cluster", "authorization", ""}, []string{"on", "off"}},
		{[]string{"user", "create", "ada", "--"},
			[]string{"--read", "--write", "--group", "--generate", "--new-password-file", "--password-file", "--user"}},
		{[]string{"topic", "create", "t", "--"}, []string{"--partitions", "--replicas", "--retention", "--addr"}},
	} {
		var out, errs bytes.Buffer
		code := run(t.Context(), append([]string{"__complete"}, tt.args...), nil, &out, &errs)
		for _, want := range tt.want {
			if code != cli.ExitOK || !strings.Contains("\n"+out.String(), "\n"+want) {
				t.Errorf("completing %q: exit code %d, want ExitOK and candidate %q in:\n%s%s",
					tt.args, code, want, out.String(), errs.String())
			}
		}
	}
}
