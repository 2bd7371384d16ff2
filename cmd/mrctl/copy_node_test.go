package main

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestCopyOmitsUncommittedRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		cluster := nodes.Start(t, 1)
		f := &nodeFixture{t, cluster.Nodes[1].ClientAddr(), cluster.Client(client.Config{})}
		f.mustRun("", "topic create src --partitions 1")
		f.mustRun("", "topic create dst --partitions 1")

		producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.Configs[1].KafkaAddrs...),
			kgo.Dialer(testkit.NetworkOf(t).DialContext), kgo.TransactionalID("id"), kgo.DefaultProduceTopic("src"))
		testkit.Must(t, err)
		defer producer.Close()

		for _, value := range []string{"aborted", "committed", "open"} {
			testkit.Must(t, producer.BeginTransaction())
			testkit.Must(t, producer.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr())
			if value != "open" {
				testkit.Must(t, producer.EndTransaction(ctx, value == "committed"))
			}
		}

		r := f.runScript("copy src dst --timeout 5s")
		if r.exitCode == 0 || !strings.Contains(r.stderr, "open at offset 4") {
			t.Errorf("mrctl copy = %+v, want a failure that names the open transaction", r)
		}

		time.AfterFunc(time.Second, func() { testkit.Must(t, producer.EndTransaction(ctx, kgo.TryAbort)) })
		f.mustRun("", "copy src dst")
		if got := f.mustRun("", "consume dst --uncommitted").stdout; got != "committed\n" {
			t.Errorf("the copy has %q, want only the committed record", got)
		}

		got := collapseSpaces(f.mustRun("", "consume src --uncommitted --to @9999-01-01").stdout)
		if want := "aborted committed open"; got != want {
			t.Errorf("mrctl consume --uncommitted --to printed %q, want %q", got, want)
		}
	})
}

func TestCopyTimeRangeIntoTopicsWithRules(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startNodeFixture(t)
		f.mustRun("", "topic create src --partitions 1")
		f.mustRun("", "topic create stamped --config message.timestamp.type=LogAppendTime")
		f.mustRun("", "topic create keyed --config cleanup.policy=compact")
		for _, value := range []string{"before", "during", "after"} {
			f.mustRun(value, "produce src")
			testkit.AdvanceClock(t, 10*time.Second)
		}

		r := f.mustRun("", "copy src stamped --from 25s --to 15s")
		if got := f.mustRun("", "consume stamped").stdout; got != "during\n" ||
			!strings.Contains(r.stderr, "replaces the timestamps") {
			t.Errorf("mrctl copy = %+v and stored %q, want a warning and the second record", r, got)
		}

		r = f.runScript("copy src keyed")
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "offset 0 of src/0: the record has no key") {
			t.Errorf("mrctl copy into a compacted topic = %+v, want ExitFailed for the missing key", r)
		}
	})
}

func TestCopyNeedsWritePermission(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		for _, topic := range []string{"src", "allowed", "denied"} {
			g.runAsRoot("topic", "create", topic, "--partitions", "1", "--replicas", "1")
		}

		g.runAs("root", g.rootPasswordFile, "a\nb\n", "produce", "src")
		password := g.writeFile("password", g.runAsRoot("user", "create", "u", "--read", "src", "--read", "denied",
			"--write", "allowed", "--generate"))
		for _, test := range []struct {
			target, stored string
			code           int
		}{{"allowed", "a\nb\n", cli.ExitOK}, {"denied", "", cli.ExitAccessDenied}} {
			r := g.runAs("u", password, "", "copy", "src", test.target)
			if got := g.runAsRoot("consume", test.target); r.exitCode != test.code || got != test.stored {
				t.Errorf("mrctl copy = %+v and stored %q, want %+v", r, got, test)
			}
		}
	})
}

func TestCopyAndJSONInputCheckSchemaIDs(t *testing.T) {
	f := startSchemaFixture(t)
	f.runAs("", "", "", "topic", "create", "src", "--partitions", "1")
	f.runAs("", "", "", "topic", "create", "t", "--partitions", "1")
	f.runAs("", "", "plain\n", "produce", "src")
	f.want("schema register t-value "+f.writeFile("p.avsc", paymentSchema), 0, "ID 1")

	for _, command := range []string{"copy src t", "produce t --input json"} {
		r := f.runAs("", "", `{"value":"plain"}`, strings.Fields(command)...)
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "no schema ID") {
			t.Errorf("mrctl %s = %+v, want ExitFailed for the missing schema ID", command, r)
		}

		r = f.runAs("", "", `{"value":"plain"}`, strings.Fields(command+" --as-given")...)
		if r.exitCode != cli.ExitOK {
			t.Errorf("mrctl %s --as-given = %+v, want ExitOK", command, r)
		}
	}

	if got := f.runAs("", "", "", "consume", "t").stdout; got != "plain\nplain\n" {
		t.Errorf("the topic has %q, want the two records of --as-given", got)
	}
}
