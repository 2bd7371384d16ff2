package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestConfigFileAcceptsYAMLLists(t *testing.T) {
	want := map[raftcore.NodeID]string{1: "127.0.0.1:7081", 2: "b:2"}
	for _, written := range []string{
		"1=127.0.0.1:7081,2=b:2", "1=127.0.0.1:7081, 2=b:2", "\n  - 1=127.0.0.1:7081\n  - 2=b:2",
		"[1=127.0.0.1:7081, 2=b:2]",
		"\n  1: 127.0.0.1:7081\n  2: b:2", "\n  - 1: 127.0.0.1:7081\n  - 2: b:2", ">-\n  1=127.0.0.1:7081,\n  2=b:2",
	} {
		before, _, _ := strings.Cut(minimalConfig, "bootstrap:")
		file := before + "bootstrap: " + written + "\n"
		cfg, err := configSources{file: []byte(file)}.load(t)
		if err != nil || !maps.Equal(cfg.Bootstrap, want) {
			t.Errorf("load(bootstrap: %s) = %v, %v, want %v", written, cfg.Bootstrap, err, want)
		}
	}

	for written, want := range map[string]string{
		"\n  - a:1\n  - b:2": "",
		"{1:a}":              `the entry "1:a" has no value; write NAME: VALUE`,
		"{1: [a, b]}":        `the entry "1" needs one value`,
		"[a:1, [b:2]]":       "join: invalid list element: want one value, not a YAML list",
		"\n  - a:1\n  -":     "invalid list element: the setting has no value",
		"&x [*x]":            "join",
	} {
		cfg, err := configSources{
			file: []byte("data-dir: d\nclient-addr: 127.0.0.1:0\npeer-addr: 127.0.0.1:0\njoin: " + written + "\n"),
		}.load(t)
		if want == "" && (err != nil || !slices.Equal(cfg.Join, []string{"a:1", "b:2"})) ||
			want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("load(join: %s) = %q, %v, want error %q (if empty, addresses a:1 and b:2)",
				written, cfg.Join, err, want)
		}
	}
}

func TestConfigExpandsTildeInPaths(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	file := strings.Replace(minimalConfig, "data-dir: ", "data-dir: ~/x # ", 1)

	for name, s := range map[string]configSources{
		"file":        {file: []byte(file)},
		"flag":        {file: []byte(minimalConfig), args: []string{"--data-dir=~/x"}},
		"environment": {file: []byte(minimalConfig), env: map[string]string{"MULTIRAFT_DATA_DIR": "~/x"}},
	} {
		if cfg, err := s.load(t); err != nil || cfg.DataDir != filepath.Join(home, "x") {
			t.Errorf("load(data-dir ~/x from the %s) = %q, %v, want %q",
				name, cfg.DataDir, err, filepath.Join(home, "x"))
		}
	}

	must(t, os.WriteFile(filepath.Join(home, "node.yaml"), []byte(minimalConfig), 0o600))
	if code, _, stderr := runCommand(t, "config", "check", "--settings-only", "--config=~/node.yaml"); code != exitOK {
		t.Errorf("config check --config=~/node.yaml: exit code %d, stderr %q, want exitOK", code, stderr)
	}
}

func TestConfigSuggestsSimilarKeys(t *testing.T) {
	_, err := configSources{
		file: []byte(minimalConfig + "data_dri: x\n"),
		env:  map[string]string{"MULTIRAFT_RAK": "x"},
	}.load(t)
	if err == nil || !strings.Contains(err.Error(), `unknown key "data_dri": did you mean data-dir?`) ||
		!strings.Contains(err.Error(), "MULTIRAFT_RAK: did you mean MULTIRAFT_RACK?") {
		t.Errorf("load() with misspelled settings = %v, want the suggestions data-dir and MULTIRAFT_RACK", err)
	}
}

func TestVersionFlagAndCommandAgree(t *testing.T) {
	_, want, _ := runCommand(t, "version")
	code, flag, stderr := runCommand(t, "--version")
	if code != exitOK || flag != want || !strings.HasPrefix(flag, "multiraftd ") {
		t.Errorf("--version: exit code %d, stdout %q, want exitOK and %q, starting with multiraftd; stderr: %s",
			code, flag, want, stderr)
	}
}

func TestConfigInvalidYAMLGivesHint(t *testing.T) {
	for name, tt := range map[string]struct{ file, want string }{
		"Windows-1252":   {"rack: Gr\xfcnau\n" + minimalConfig, "Windows-1252; save it as UTF-8"},
		"a tab":          {minimalConfig + "join:\n\t- a:1\n", "begins with a tab: indent YAML with spaces"},
		"a web page's":   {"rack: r1\nnode-id:\u00a01\n", "line 2: the line contains a no-break space"},
		"out of a chat":  {"```\n" + minimalConfig + "```\n", "line 1: the line is a Markdown code fence, not YAML"},
		"simply no YAML": {"rack: [r1\n", "yaml: "},
	} {
		_, err := configSources{file: []byte(tt.file)}.load(t)
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "missing") {
			t.Errorf("load(invalid YAML: %s) = %v, want %q and no errors about missing settings", name, err, tt.want)
		}
	}
}
