package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestTopicRetentionCreateAlterDelete(t *testing.T) {
	c := startCluster(t, 1)
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "1", "--retention", "168h",
		"--retention-bytes", "10GiB")
	if out := c.mustRun("", "topic", "list"); !strings.Contains(out, "168h") || !strings.Contains(out, "10GiB") {
		t.Fatalf("topic list printed %q, want retention 168h and 10GiB", out)
	}

	if out := c.mustRun("", "topic", "alter", "t", "--retention", "unlimited",
		"-o", "json"); out != `{"name":"t","id":1,"retention_ms":0,"retention_bytes":10737418240}`+"\n" {
		t.Fatalf("topic alter --retention unlimited printed %q, want retention_ms 0 and retention_bytes still 10 GiB",
			out)
	}

	if out := c.mustRun("", "topic", "describe", "t"); !strings.Contains(out,
		"RETENTION        unlimited\nRETENTION-BYTES  10GiB") {
		t.Fatalf("topic describe printed %q, want RETENTION unlimited and RETENTION-BYTES 10GiB", out)
	}
	if out := c.mustRun("", "topic", "delete", "t", "-o", "json"); out != `{"name":"t","id":1}`+"\n" {
		t.Fatalf("topic delete -o json printed %q, want only name t and ID 1", out)
	}

	for _, args := range [][]string{{"topic", "delete", "t"}, {"topic", "alter", "t", "--retention", "1h"}} {
		r := c.run(nil, args...)
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") || r.stdout != "" {
			t.Fatalf("mrctl %v on a deleted topic = %+v, want ExitFailed with UNKNOWN_TOPIC and empty stdout", args, r)
		}
	}

	for _, args := range [][]string{
		{"topic", "alter", "t"},
		{"topic", "alter", "--retention", "1h"},
		{"topic", "delete"},
		{"topic", "alter", "t", "--retention", "0"},
		{"topic", "create", "u", "--partitions", "1", "--replicas", "1", "--retention-bytes", "10G"},
	} {
		if r := c.run(nil, args...); r.exitCode != cli.ExitUsage {
			t.Fatalf("mrctl %v = %+v, want ExitUsage", args, r)
		}
	}
}
