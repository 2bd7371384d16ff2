package main

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func collapseSpaces(s string) string { return strings.Join(strings.Fields(s), " ") }

func TestConsumerResetMovesOffsets(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.cluster.CreateTopic("t", 2)
		c.mustRun("a\nb\nc\n", "append", "t", "--partition", "1")
		c.cluster.Truncate("t", 1)
		c.mustRun("d\ne\n", "append", "t", "--partition", "1")

		now := time.Now().UTC()
		for _, step := range []struct{ args, out, stderr string }{
			{"--to start --dry-run", "t 0 - 0 t 1 - 3", ""},
			{"--to start --partition 1", "TOPIC PARTITION PRIOR-OFFSET NEW-OFFSET t 1 - 3",
				`consumer group "g" does not exist`},
			{"--to +1 --dry-run", "t 0 - 0 t 1 3 4", "t/0: there is no committed offset"},
			{"--to end", "t 0 - 0 t 1 3 5", ""},
			{"--to 4 --partition 1 --dry-run", "t 1 5 4", ""},
			{"--to 4 --partition 1", "t 1 5 4", ""},
			{"--to 0", "t 0 0 0 t 1 4 3", "t/1: offset 0 is out of range (log start 3, log end 5); using offset 3"},
			{"--to end", "t 0 0 0 t 1 3 5", ""},
			{"--to @" + now.Add(-time.Hour).Format(time.RFC3339), "t 0 0 0 t 1 5 3", ""},
			{"--to +1 --partition 1", "t 1 3 4", ""},
			{"--to +0 --partition 1", "t 1 4 4", ""},
			{"--to -0 --partition 1", "t 1 4 4", ""},
			{"--to +9223372036854775807 --dry-run", "t 0 0 0 t 1 4 5", "using offset 5"},
			{"--to -9223372036854775808 --dry-run", "t 0 0 0 t 1 4 3", "using offset 3"},
			{"--to Latest --dry-run", "t 1 4 5", ""},
			{"--to EARLIEST --dry-run", "t 1 4 3", ""},
			{"--to +15m --dry-run", "t 1 4 3", ""},
			{"--to -1 --partition 1", "t 1 4 3", ""},
			{"--to 5 --partition 1 -o json",
				`{"group":"g","dry_run":false,"partitions":[{"topic":"t","partition":1,"prior":3,"committed":5}]}`, ""},
		} {
			r := c.run(nil, append([]string{"consumer", "reset", "g", "--topic", "t"}, strings.Fields(step.args)...)...)
			if r.exitCode != cli.ExitOK || !strings.Contains(collapseSpaces(r.stdout), step.out) ||
				!strings.Contains(r.stderr, step.stderr) || step.stderr == "" && r.stderr != "" {
				t.Errorf("consumer reset %s = %+v, want ExitOK, %q in stdout and warning %q",
					step.args, r, step.out, step.stderr)
			}
		}

		for to, want := range map[string]string{ // map order does not matter
			"4": "t/0 ends at offset 0",
			"@" + now.Add(time.Hour).Format(time.RFC3339): "is in the future",
		} {
			r := c.run(nil, "consumer", "reset", "g", "--topic", "t", "--to", to)
			if r.exitCode == cli.ExitOK || !strings.Contains(r.stderr, want) {
				t.Errorf("consumer reset --to %s = %+v, want a failure with %q", to, r, want)
			}
		}

		if out := collapseSpaces(c.mustRun("", "consumer", "describe", "g")); !strings.Contains(out, "t 0 0") ||
			!strings.Contains(out, "t 1 5") {
			t.Errorf("consumer describe printed %q, want committed offsets 0 for t/0 and 5 for t/1", out)
		}

		if r := c.run(nil, "consumer", "reset", "mistyped", "--topic", "t", "--to", "+1"); r.exitCode !=
			cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_CONSUMER_GROUP") {
			t.Errorf("relative reset of an unknown consumer group = %+v, want ExitFailed with UNKNOWN_CONSUMER_GROUP",
				r)
		}

		// Unlike "consumer reset --to +4", "read --from +4" means offset 4, because a read has no
		// committed offset to be relative to.
		if out := c.mustRun("", "read", "t", "--partition", "1", "--from", "+4"); out != "e\n" {
			t.Errorf("read --from +4 printed %q, want only record e at offset 4", out)
		}
		if r := c.run(nil, "read", "t", "--from", "9223372036854775808"); r.exitCode != cli.ExitUsage {
			t.Errorf("read --from with an offset above MaxInt64 = %+v, want ExitUsage", r)
		}
	})
}

func TestConsumerResetCoversRunningGroup(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		for _, topic := range []string{"a", "b", "unread"} {
			c.cluster.CreateTopic(topic, 1)
			c.mustRun("x\ny\n", "append", topic)
		}

		group := &multiraftv1.DescribeConsumerGroupResponse{
			Group:     "g",
			Positions: []*multiraftv1.ConsumerPosition{{Topic: "b"}, {Topic: "a"}},
		}
		members := []*multiraftv1.ConsumerGroupMember{{MemberId: "m"}}
		const table = "TOPIC PARTITION PRIOR-OFFSET NEW-OFFSET a 0 - 2 b 0 - 2"
		for _, step := range []struct {
			members                       []*multiraftv1.ConsumerGroupMember
			refusal, flag, stdout, stderr string
		}{
			{members, "the cause", "--dry-run", table, "would fail now: the cause"},
			{members, "the cause", "", "", "the cause"},
			{nil, "the cause", "", "", "waiting to see whether it has stopped"},
			{members, "", "", table, "running members (1) rejoin"},
		} {
			group.Members, group.ResetRefusal = step.members, step.refusal
			c.cluster.SetConsumerGroup(group)
			r := c.run(nil, strings.Fields("consumer reset g --to end "+step.flag)...)
			if collapseSpaces(r.stdout) != step.stdout || !strings.Contains(r.stderr, step.stderr) ||
				(r.exitCode == cli.ExitOK) != (step.stdout != "") {
				t.Errorf("consumer reset = %+v, want %+v", r, step)
			}
		}
	})
}

func TestConsumerDeleteNeedsEmptyGroup(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("orders", 2)
	c.cluster.SetConsumerGroup(sampleConsumerGroup())
	if r := c.run(nil, "consumer", "delete", "billing"); r.exitCode != cli.ExitFailed || r.stdout != "" ||
		!strings.Contains(r.stderr, `consumer group "billing" while it has members`) {
		t.Errorf("consumer delete = %+v, want ExitFailed with 'while it has members' and empty stdout", r)
	}

	c.mustRun("", "consumer", "reset", "g", "--topic", "orders", "--to", "end")
	if out := collapseSpaces(c.mustRun("", "consumer", "delete", "g")); out != "GROUP STATUS g DELETED" {
		t.Errorf("consumer delete printed %q, want 'GROUP STATUS g DELETED'", out)
	}

	r := c.run(nil, "consumer", "delete", "g")
	if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_CONSUMER_GROUP") {
		t.Errorf("second consumer delete = %+v, want ExitFailed with UNKNOWN_CONSUMER_GROUP", r)
	}
}

func TestConsumerResetValidatesFlags(t *testing.T) {
	c := startCluster(t, 1)
	for args, want := range map[string]string{
		"g --to end --partition 1":              "--partition needs --topic",
		"g --to end --topic=":                   "--topic needs a name",
		"g --topic t":                           "--to",
		"g --topic t --to 0m":                   `invalid --to value "0m"`,
		"g --topic t --to soon":                 `invalid --to value "soon"`,
		"g --topic t --to +9223372036854775808": "the number is too large",
		"g --topic t --to +1.5":                 "write +100 or -100",
		"g --topic t --to @noon":                `invalid time "noon"`,
		"g --topic t --to end --partition -1":   "--partition -1 is not a valid",
	} {
		r := c.run(nil, append([]string{"consumer", "reset"}, strings.Fields(args)...)...)
		if r.exitCode != cli.ExitUsage || !strings.Contains(r.stderr, want) {
			t.Errorf("consumer reset %s = %+v, want ExitUsage with %q", args, r, want)
		}
	}
}
