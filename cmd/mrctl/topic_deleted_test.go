package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/topic"
)

func TestTopicUndeleteRestoresRecords(t *testing.T) {
	c := startCluster(t, 3)
	c.mustRun("", "cluster", "keep-deleted", "24h")
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	c.mustRun("a\nb\n", "append", "t")
	if r := c.run(nil, "topic", "delete", "t"); r.exitCode != cli.ExitOK || !strings.Contains(r.stderr, "within 24h, run: mrctl topic undelete t") || !strings.Contains(r.stdout, "DELETED") {
		t.Fatalf("%+v", r)
	}
	var list []topic.DeletedTopicSummary
	if err := json.Unmarshal([]byte(c.mustRun("", "topic", "list", "--deleted", "-o", "json")), &list); err != nil || len(list) != 1 || list[0].Name != "t" || list[0].UndeleteDeadline == "" {
		t.Fatalf("%v %+v", err, list)
	}
	c.mustRun("", "topic", "undelete", "t")
	if got := c.mustRun("", "read", "t"); got != "a\nb\n" {
		t.Errorf("read %q", got)
	}
	if r := c.run(nil, "topic", "undelete", "t"); r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "no deleted topic named t") {
		t.Errorf("again: %+v", r)
	}
}

func TestTopicUndeleteUnderNewName(t *testing.T) {
	c := startCluster(t, 3)
	for range 2 {
		c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
		c.mustRun("", "topic", "delete", "t")
	}
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	if r := c.run(nil, "topic", "undelete", "t"); r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "TOPIC_EXISTS") {
		t.Fatalf("%+v", r)
	}
	if out := c.mustRun("", "topic", "undelete", "t", "--as", "u"); !strings.Contains(out, "u") {
		t.Errorf("%s", out)
	}
	c.mustRun("", "topic", "undelete", "--id", "1", "--as", "first")
	if out := c.mustRun("", "topic", "list"); !strings.Contains(out, "first") || !strings.Contains(out, "u") {
		t.Errorf("%s", out)
	}
}

func TestTopicDeleteWithNowFlagIsPermanent(t *testing.T) {
	c := startCluster(t, 3)
	for range 2 {
		c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
		c.mustRun("", "topic", "delete", "t")
	}
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	c.mustRun("", "topic", "delete", "t", "--now")
	if out := c.mustRun("", "topic", "list", "--deleted"); strings.Count(out, "\nt ") != 2 {
		t.Fatalf("there should be two left:\n%s", out)
	}
	c.mustRun("", "topic", "delete", "--now", "--id", "1")
	// Permanently removes the remaining deleted topic.
	c.mustRun("", "topic", "delete", "t", "--now")
	if out := c.mustRun("", "topic", "list", "--deleted"); strings.Contains(out, "\nt ") {
		t.Errorf("left:\n%s", out)
	}
	if r := c.run(nil, "topic", "delete", "t", "--now"); r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") {
		t.Errorf("%+v", r)
	}
	for _, args := range [][]string{{"topic", "delete"}, {"topic", "delete", "--id", "1"}, {"topic", "delete", "t", "--id", "1", "--now"}, {"topic", "undelete"}, {"cluster", "keep-deleted", "-1h"}, {"cluster", "keep-deleted", "never"}} {
		if r := c.run(nil, args...); r.exitCode != cli.ExitUsage {
			t.Errorf("%v: %+v", args, r)
		}
	}
}
