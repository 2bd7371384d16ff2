package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/topic"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestMoveToFewerReplicasRequiresFlag(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.mustRun("", "topic", "create", "t", "--partitions", "2", "--replicas", "3")
		on := func(want string) {
			t.Helper()
			var desc topic.Description
			err := json.Unmarshal([]byte(c.mustRun("", "topic", "describe", "t", "-o", "json")), &desc)
			if err != nil || fmt.Sprint(desc.Partitions[0].Replicas) != want {
				t.Fatalf("topic describe = %+v, %v, want partition 0 on nodes %s", desc, err, want)
			}
		}

		r := c.run(nil, "partition", "move", "t", "0", "--to", "1")
		if r.exitCode != cli.ExitUsage || r.stdout != "" ||
			!strings.Contains(r.stderr,
				"t/0 has 3 replicas (on nodes [1 2 3]), and this move would reduce the replica count to 1") ||
			!strings.Contains(r.stderr, "--fewer-copies") {
			t.Fatalf("partition move from 3 replicas to 1 = %+v, want ExitUsage with both replica counts and a "+
				"--fewer-copies hint", r)
		}

		c.mustRun("", "partition", "move", "t", "0", "--to", "3,2,1")
		on("[3 2 1]")
		c.mustRun("", "partition", "move", "t", "0", "--to", "2", "--fewer-copies")
		on("[2]")

		// The partition has 1 replica before and after this move, so --fewer-copies is not needed.
		c.mustRun("", "partition", "move", "t", "0", "--to", "1")
		on("[1]")
		c.mustRun("", "partition", "move", "t", "0", "--to", "1,2,3")
		on("[1 2 3]")
	})
}

func TestTopicAlterReplicationFactor(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.mustRun("", "topic", "create", "t", "--partitions", "2", "--replicas", "3")
		r := c.run(nil, "topic", "alter", "t", "--replicas", "2", "--retention", "1h", "-o", "json")
		want := `{"name":"t","id":1,"retention_ms":3600000,"retention_bytes":0,"replicas":2}` + "\n"
		if r.exitCode != cli.ExitOK || r.stdout != want ||
			!strings.Contains(r.stderr, "2 of 2 partitions have 2 replicas") {
			t.Fatalf("topic alter --replicas 2 = %+v, want ExitOK, '2 of 2 partitions have 2 replicas' and stdout %s",
				r, want)
		}

		if r := c.run(nil, "topic", "alter", "t", "--replicas", "0"); r.exitCode != cli.ExitUsage {
			t.Fatalf("topic alter --replicas 0 = %+v, want ExitUsage", r)
		}

		// Move the partition to 3 replicas, one more than the topic's replication factor.
		c.mustRun("", "partition", "move", "t", "1", "--to", "3,2,1")

		// Moving back to 2 replicas needs no --fewer-copies, because 2 is the replication factor.
		c.mustRun("", "partition", "move", "t", "1", "--to", "3,2")
	})
}

func TestTopicAlterCannotReducePartitions(t *testing.T) {
	c := startCluster(t, 1)
	c.mustRun("", "topic", "create", "t", "--partitions", "2", "--replicas", "1", "--retention", "1h")
	out := c.mustRun("", "topic", "alter", "t", "--partitions", "5", "-o", "json")
	if out != `{"name":"t","id":1,"retention_ms":3600000,"retention_bytes":0,"partitions":5}`+"\n" {
		t.Errorf("topic alter --partitions 5 printed %s, want 5 partitions and the 1h retention unchanged", out)
	}

	c.mustRun("x\n", "append", "t", "--partition", "4")
	for n, want := range map[string]int{"5": cli.ExitOK, "4": cli.ExitFailed, "0": cli.ExitUsage} {
		if r := c.run(nil, "topic", "alter", "t", "--partitions", n); r.exitCode != want {
			t.Errorf("topic alter --partitions %s with 5 partitions = %+v, want exit code %d", n, r, want)
		}
	}
}

func TestMoveCancelRejectsOtherFlags(t *testing.T) {
	c := startCluster(t, 3)
	c.mustRun("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	for _, more := range [][]string{{"--to", "1"}, {"--fewer-copies"}} {
		r := c.run(nil, append([]string{"partition", "move", "t", "0", "--cancel"}, more...)...)
		if r.exitCode != cli.ExitUsage || !strings.Contains(r.stderr, "--cancel") {
			t.Errorf("partition move --cancel %v = %+v, want ExitUsage naming --cancel", more, r)
		}
	}

	r := c.run(nil, "partition", "move", "t", "0")
	if r.exitCode != cli.ExitUsage || !strings.Contains(r.stderr, "needs --to or --cancel") {
		t.Errorf("partition move without flags = %+v, want ExitUsage with 'needs --to or --cancel'", r)
	}

	out := c.mustRun("", "partition", "move", "t", "0", "--cancel")
	if !strings.Contains(out, "NOT MOVING") || !strings.Contains(out, "[1 2 3]") {
		t.Errorf("partition move --cancel with no move in progress printed %q, want NOT MOVING and replicas [1 2 3]",
			out)
	}
}
