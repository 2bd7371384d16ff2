package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/topic"
)

func TestADeletedTopicIsTakenBackByOneLine(t *testing.T) {
	c := start(t, 3)
	c.must("", "cluster", "keep-deleted", "24h")
	c.must("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	c.must("a\nb\n", "append", "t")
	if r := c.run(nil, "topic", "delete", "t"); r.code != cli.ExitDone || !strings.Contains(r.stderr, "within 24h, run: mrctl topic undelete t") || !strings.Contains(r.stdout, "DELETED") {
		t.Fatalf("%+v", r)
	}
	var list []topic.DeletedSummary
	if err := json.Unmarshal([]byte(c.must("", "topic", "list", "--deleted", "-o", "json")), &list); err != nil || len(list) != 1 || list[0].Name != "t" || list[0].Ends == "" {
		t.Fatalf("%v %+v", err, list)
	}
	c.must("", "topic", "undelete", "t")
	if got := c.must("", "read", "t"); got != "a\nb\n" {
		t.Errorf("read %q", got)
	}
	if r := c.run(nil, "topic", "undelete", "t"); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "no deleted topic named t") {
		t.Errorf("again: %+v", r)
	}
}

func TestADeletedTopicWhoseNameIsInUseTakesAnother(t *testing.T) {
	c := start(t, 3)
	for range 2 {
		c.must("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
		c.must("", "topic", "delete", "t")
	}
	c.must("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	if r := c.run(nil, "topic", "undelete", "t"); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "TOPIC_EXISTS") {
		t.Fatalf("%+v", r)
	}
	if said := c.must("", "topic", "undelete", "t", "--as", "u"); !strings.Contains(said, "u") {
		t.Errorf("%s", said)
	}
	c.must("", "topic", "undelete", "--id", "1", "--as", "first")
	if said := c.must("", "topic", "list"); !strings.Contains(said, "first") || !strings.Contains(said, "u") {
		t.Errorf("%s", said)
	}
}

func TestATopicIsDeletedNowForGood(t *testing.T) {
	c := start(t, 3)
	for range 2 {
		c.must("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
		c.must("", "topic", "delete", "t")
	}
	c.must("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	c.must("", "topic", "delete", "t", "--now")
	if said := c.must("", "topic", "list", "--deleted"); strings.Count(said, "\nt ") != 2 {
		t.Fatalf("there should be two left:\n%s", said)
	}
	c.must("", "topic", "delete", "--now", "--id", "1")
	c.must("", "topic", "delete", "t", "--now") // what is left of the other one
	if said := c.must("", "topic", "list", "--deleted"); strings.Contains(said, "\nt ") {
		t.Errorf("left:\n%s", said)
	}
	if r := c.run(nil, "topic", "delete", "t", "--now"); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") {
		t.Errorf("%+v", r)
	}
	for _, args := range [][]string{{"topic", "delete"}, {"topic", "delete", "--id", "1"}, {"topic", "delete", "t", "--id", "1", "--now"}, {"topic", "undelete"}, {"cluster", "keep-deleted", "-1h"}, {"cluster", "keep-deleted", "never"}} {
		if r := c.run(nil, args...); r.code != cli.ExitUsage {
			t.Errorf("%v: %+v", args, r)
		}
	}
}
