package main

import (
	"math"
	"strings"
	"testing"
)

func TestAPaceIsReadAsItIsWritten(t *testing.T) {
	for in, want := range map[string]uint64{"10MB": 10e6, "10MB/s": 10e6, "1GB": 1e9, "512kB": 512e3, "64MiB/s": 64 << 20, "1000": 1000, "7": 7, "10 mb/s": 10e6, "unlimited": 0, "9223372036854775807": math.MaxInt64} {
		got, err := parsePace(in)
		if err != nil || got != want {
			t.Errorf("%s: %d, %v; want %d", in, got, err, want)
		}
		if back, err := parsePace(paceText(got)); err != nil || back != got {
			t.Errorf("%s is written %s, which is read as %d, %v", in, paceText(got), back, err)
		}
	}
	for _, in := range []string{"", "0", "0MB", "-1MB", "1.5B", "MB", "10Mbit", "1MiBMB", "99999999999GB"} {
		if got, err := parsePace(in); err == nil {
			t.Errorf("%q is read as %d", in, got)
		}
	}
}

func TestQuotasAreChangedOneByOne(t *testing.T) {
	t.Parallel()
	g := startGuarded(t)
	g.asRoot("user", "create", "billing", "--generate")
	for _, c := range []struct{ args, want string }{
		{"billing", "unlimited unlimited"},
		{"--all --read 5MB", "unlimited 5MB/s"},
		{"billing", "unlimited 5MB/s (default)"},
		{"billing --append 10MB", "10MB/s 5MB/s (default)"},
		{"--all --read 1MB", "unlimited 1MB/s"},
		{"billing", "10MB/s 1MB/s (default)"},
		{"billing --read unlimited", "10MB/s unlimited"},
		{"billing --read default", "10MB/s 1MB/s (default)"},
	} {
		out := g.asRoot(append([]string{"user", "quota"}, strings.Fields(c.args)...)...)
		if got := strings.Join(strings.Fields(out)[2:], " "); got != c.want {
			t.Errorf("mrctl user quota %s: %s, want %s", c.args, got, c.want)
		}
	}
	list := strings.Join(strings.Fields(g.asRoot("user", "list")), " ")
	if want := "billing password 0 10MB/s 1MB/s (default) root password 0 unlimited 1MB/s (default)"; !strings.HasSuffix(list, want) {
		t.Errorf("listed: %s, want %s", list, want)
	}
	for args, want := range map[string]int{"": exitUsage, "billing --all": exitUsage, "--all --read default": exitUsage, "billing --append 0 --read x": exitUsage, "nobody --append 1MB": exitFailed} { // in any order
		if r := g.as("root", g.root, "", append([]string{"user", "quota"}, strings.Fields(args)...)...); r.code != want {
			t.Errorf("mrctl user quota %s: %+v, want %d", args, r, want)
		}
	}
}
