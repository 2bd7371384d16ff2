package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

var updateDocs = flag.Bool("update", false, "rewrite the pages in docs that are made from code")

// runCommand runs a multiraftd command line in this process.
func runCommand(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = run(t.Context(), args, &out, &errs)
	return code, out.String(), errs.String()
}

func writeConfigFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "node.yaml")
	must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func TestConfigCheckAcceptsValidFile(t *testing.T) {
	code, stdout, stderr := runCommand(t, "config", "check",
		"--settings-only", "--config", writeConfigFile(t, minimalConfig))
	if code != exitOK || stdout != "ok\n" || stderr != "" {
		t.Errorf("config check of a valid file: exit code %d, stdout %q, stderr %q, want exitOK, ok and empty stderr",
			code, stdout, stderr)
	}
}

func TestConfigCheckReportsAllErrors(t *testing.T) {
	file := writeConfigFile(t, `# a comment
data-dir: /tmp/d
node-id: one
client-addr: 127.0.0.1
peer-addr: 10.0.0.1:7081
bootsrap: 1=127.0.0.1:7081
election-timeout: 1
record-bytes-max: 9GiB
rack: [a, b]
rack: c
rack: d
log-level: loud
`)

	t.Setenv("MULTIRAFT_SNAPSHOT_RATE", "none")
	t.Setenv("MULTIRAFT_RAKC", "x")
	code, stdout, stderr := runCommand(t, "config", "check", "--config", file, "--log-format", "xml")
	if code != exitUsage || stdout != "" {
		t.Errorf("config check of invalid settings: exit code %d, stdout %q, want exitUsage and empty stdout",
			code, stdout)
	}

	for _, want := range []string{
		`%s:6: unknown key "bootsrap"`,
		`%s:9: rack: want one value`,
		`%s:10: rack is already set on line 9`,
		`%s:11: rack is already set on line 9`,
		`unknown environment variable MULTIRAFT_RAKC`,
		`--node-id (%s:3) "one": want a number`,
		`--client-addr (%s:4) "127.0.0.1": the address must have the form host:port`,
		`--peer-addr (%s:5) 10.0.0.1:7081 is not a loopback address`,
		`--election-timeout (%s:7) "1": want a duration`,
		`--record-bytes-max (%s:8) 9663676416 is out of range`,
		`--snapshot-rate (environment MULTIRAFT_SNAPSHOT_RATE) "none": the value does not start with`,
		`--log-level (%s:12) "loud": want debug`,
		`--log-format "xml": want text or json`,
	} {
		want = "multiraftd: " + strings.ReplaceAll(want, "%s", file)
		if strings.Count("\n"+stderr, "\n"+want) != 1 {
			t.Errorf("config check printed:\n%s\nwant exactly one line that starts with %q", stderr, want)
		}
	}

	if n := strings.Count(stderr, "\n"); n != 14 {
		t.Errorf("config check printed %d lines, want 13 errors and a hint:\n%s", n, stderr)
	}
}

func TestConfigCheckRejectsMalformedFile(t *testing.T) {
	for text, want := range map[string]string{
		"- a\n":     ":1: the configuration file must have one setting per line",
		"a: [\n":    "line ",
		"just text": ":1: the configuration file must have one setting per line",
	} {
		code, _, stderr := runCommand(t, "config", "check", "--config", writeConfigFile(t, text))
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("config check of %q: exit code %d, stderr %q, want exitUsage with %q", text, code, stderr, want)
		}
	}

	code, _, stderr := runCommand(t, "config", "check", "--config", "no such file")
	if code != exitUsage || !strings.Contains(stderr, "--config no such file") {
		t.Errorf("config check of a missing file: exit code %d, stderr %q, want exitUsage with the flag and file name",
			code, stderr)
	}
}

func TestConfigRejectsSecondYAMLDocument(t *testing.T) {
	for _, text := range []string{"---\n" + minimalConfig, minimalConfig + "...\n# the end\n"} {
		code, _, stderr := runCommand(t, "config", "check", "--settings-only", "--config", writeConfigFile(t, text))
		if code != exitOK {
			t.Errorf("config check of %q: exit code %d, stderr %q, want exitOK", text, code, stderr)
		}
	}

	file := writeConfigFile(t, "node-id: one\n---\nrack: r2\nnosuchkey: 1\n")
	code, _, stderr := runCommand(t, "config", "check", "--config", file)
	if code != exitUsage || !strings.Contains(stderr, file+":2: a second YAML document begins here") ||
		!strings.Contains(stderr, `"one": want a number`) {
		t.Errorf("config check of two YAML documents: exit code %d, stderr %q, want exitUsage with errors for the "+
			"second document and node-id", code, stderr)
	}
}

func TestConfigShowPrintsSources(t *testing.T) {
	file := writeConfigFile(t, minimalConfig+"rack: r1\nlog-level: warn\nlog-format: json\n")
	t.Setenv("MULTIRAFT_RACK", "r2")
	t.Setenv("MULTIRAFT_LOG_LEVEL", "error")
	args := []string{"config", "show", "--config", file, "--rack", "r3"}
	code, stdout, stderr := runCommand(t, args...)

	for _, want := range []string{
		"KEY VALUE FROM", "rack r3 flag --rack", "log-level error environment MULTIRAFT_LOG_LEVEL",
		"log-format json " + file + ":8",
		"election-timeout 1s default", `http-addr "" default`, "node-id 1 " + file + ":2",
		"config " + file + " flag --config",
	} {
		if code != exitOK || !strings.Contains(strings.Join(strings.Fields(stdout), " "), want) {
			t.Errorf("config show exited with %d, want exitOK and %q in:\n%s%s", code, want, stdout, stderr)
		}
	}

	_, stdout, _ = runCommand(t, append(args, "-o", "json")...)
	var all []settingRow
	if err := json.Unmarshal([]byte(stdout), &all); err != nil || len(all) != len(allSettings) {
		t.Errorf("config show -o json listed %d settings (parse error %v), want %d: %s",
			len(all), err, len(allSettings), stdout)
	}
}

func TestConfigShowPrintsInvalidSettings(t *testing.T) {
	code, stdout, stderr := runCommand(t, "config", "show",
		"--config", writeConfigFile(t, minimalConfig+"election-timeout: soon\n"))
	if code != exitUsage || !strings.Contains(stdout, "soon") || !strings.Contains(stderr, `"soon": want a duration`) {
		t.Errorf("config show with an invalid duration exited with %d, want exitUsage, the value in stdout and its "+
			"error in stderr:\n%s\n%s", code, stdout, stderr)
	}
}

func TestCompletionRequiresKnownShell(t *testing.T) {
	for _, args := range [][]string{{"completion"}, {"completion", "tcsh"}} {
		if code, stdout, stderr := runCommand(t, args...); code != exitUsage || stdout != "" || stderr == "" {
			t.Errorf("multiraftd %v: exit code %d, stdout %q, stderr %q, want exitUsage and output on stderr only",
				args, code, stdout, stderr)
		}
	}

	code, stdout, _ := runCommand(t, "completion", "bash")
	if code != exitOK || !strings.Contains(stdout, "__start_multiraftd") {
		t.Errorf("completion bash: exit code %d, stdout %q, want exitOK and a script with __start_multiraftd",
			code, stdout)
	}
}

func TestConfigRequiresSubcommand(t *testing.T) {
	if code, stdout, stderr := runCommand(t, "config"); code != exitUsage || stdout != "" ||
		!strings.Contains(stderr, "check or show") {
		t.Errorf("config without a subcommand: exit code %d, stdout %q, stderr %q, want exitUsage, "+
			"empty stdout and 'check or show'", code, stdout, stderr)
	}

	code, _, stderr := runCommand(t, "config", "show", "-o", "xml")
	if code != exitUsage || !strings.Contains(stderr, "-o must be text or json") {
		t.Errorf("config show -o xml: exit code %d, stderr %q, want exitUsage with '-o must be text or json'",
			code, stderr)
	}
}

func TestSettingsAreDocumented(t *testing.T) {
	for _, s := range allSettings {
		if s.flagUsage == "" || s.docsDescription == "" || !strings.HasSuffix(s.docsDescription, ".") {
			t.Errorf(
				"setting %s has flagUsage %q and docsDescription %q, want both set and the latter "+
					"ending in a period", s.name, s.flagUsage, s.docsDescription)
		}
	}
}

func TestConfigAcceptsDocumentedVariablesOfMrctl(t *testing.T) {
	for _, page := range []string{"mrctl.md", "queues.md", "registry.md"} {
		text, err := os.ReadFile("../../docs/" + page)
		testkit.Must(t, err)
		for _, variable := range regexp.MustCompile(`MULTIRAFT_[A-Z_]*[A-Z]\b`).FindAllString(string(text), -1) {
			t.Setenv(variable, "x")
		}
	}

	if problems := defaultSettings().applyEnvVars(); len(problems) > 0 || os.Getenv("MULTIRAFT_REGISTRY") == "" {
		t.Errorf("applyEnvVars() = %q, want no problem with MULTIRAFT_REGISTRY and the others set", problems)
	}
}
