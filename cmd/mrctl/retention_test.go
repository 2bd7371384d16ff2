package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

func TestTopicRetentionCreateAlterDelete(t *testing.T) {
	c := startCluster(t, 1)
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "1", "--retention", "168h", "--retention-bytes", "10GiB")
	if out := c.mustRun("", "topic", "list"); !strings.Contains(out, "168h") || !strings.Contains(out, "10GiB") {
		t.Fatalf("list: %q", out)
	}
	if out := c.mustRun("", "topic", "alter", "t", "--retention", "unlimited", "-o", "json"); out != `{"name":"t","id":1,"retention_ms":0,"retention_bytes":10737418240}`+"\n" {
		t.Fatalf("alter: %q", out)
	}
	if out := c.mustRun("", "topic", "describe", "t"); !strings.Contains(out, "RETENTION        unlimited\nRETENTION-BYTES  10GiB") {
		t.Fatalf("describe: %q", out)
	}
	if out := c.mustRun("", "topic", "delete", "t", "-o", "json"); out != `{"name":"t","id":1}`+"\n" {
		t.Fatalf("delete: %q", out)
	}
	for _, args := range [][]string{{"topic", "delete", "t"}, {"topic", "alter", "t", "--retention", "1h"}} {
		if r := c.run(nil, args...); r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") || r.stdout != "" {
			t.Fatalf("%v: %+v", args, r)
		}
	}
	for _, args := range [][]string{
		{"topic", "alter", "t"}, {"topic", "alter", "--retention", "1h"}, {"topic", "delete"}, {"topic", "alter", "t", "--retention", "0"},
		{"topic", "create", "u", "--partitions", "1", "--replicas", "1", "--retention-bytes", "10G"},
	} {
		if r := c.run(nil, args...); r.exitCode != cli.ExitUsage {
			t.Fatalf("%v: %+v", args, r)
		}
	}
}
