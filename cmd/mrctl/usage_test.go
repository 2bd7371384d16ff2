package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestUsageErrorsNameTheProblem(t *testing.T) {
	c := startCluster(t, 1)
	for line, want := range map[string]string{
		"topic create":               "mrctl topic create needs NAME",
		"consumer reset":             "needs GROUP and --to",
		"topic describe":             "needs NAME",
		"topic ls":                   "did you mean mrctl topic list?",
		"status":                     "did you mean mrctl cluster status or mrctl mirror status?",
		"publish t":                  "did you mean mrctl produce?",
		"consume t --from-beginning": "unknown flag: --from-beginning; use --from earliest",
		"topic create x --partition 3 --replicas 1": "unknown flag: --partition: did you mean --partitions?",
		"topic consume t":         "did you mean mrctl consume?",
		"topic create --topic x":  "unknown flag: --topic; pass the topic name as a positional argument",
		"read x --from-beginning": "unknown flag: --from-beginning; use --from earliest",
		"read x --from yesterday": `invalid --from value "yesterday": want start (or earliest), end (or latest), an offset, a time`,
		"group describe billing":  "for a consumer group, run: mrctl consumer describe billing",
		"partition move t 0":      "needs --to",
		"append t file.txt":       `unexpected argument "file.txt": mrctl produce takes only TOPIC; to produce records from a file, redirect stdin: mrctl produce TOPIC < FILE`,
		"append":                  "mrctl produce needs TOPIC",
	} {
		r := c.run(strings.NewReader(""), strings.Fields(line)...)
		if r.exitCode != cli.ExitUsage || r.stdout != "" || !strings.Contains(r.stderr, want) ||
			!strings.Contains(r.stderr, `Try "mrctl `) {
			t.Errorf("mrctl %s = %+v, want ExitUsage with %q, a help hint and empty stdout", line, r, want)
		}
	}
}

func TestVersionFlagAndCommandAgree(t *testing.T) {
	c := startCluster(t, 1)
	flag := c.mustRun("", "--version")
	command := c.mustRun("", "version")
	if flag != command || !strings.HasPrefix(flag, "mrctl ") {
		t.Errorf("--version printed %q and version printed %q, want the same text, starting with mrctl", flag, command)
	}
}
