package main

import (
	"bytes"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// transactionFixture is a node with the topic "t" and a transactional producer.
type transactionFixture struct {
	t        *testing.T
	cluster  *nodes.Cluster
	producer *kgo.Client
}

func withTransactionFixture(t *testing.T, test func(*transactionFixture)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		cluster := nodes.Start(t, 1)
		producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.Configs[1].KafkaAddrs...),
			kgo.Dialer(testkit.NetworkOf(t).DialContext), kgo.DefaultProduceTopic("t"),
			kgo.TransactionalID("id"), kgo.TransactionTimeout(time.Hour))
		testkit.Must(t, err)
		defer producer.Close()

		f := &transactionFixture{t, cluster, producer}
		f.mrctl("topic create t --partitions 1 --replicas 1")
		test(f)
	})
}

func (f *transactionFixture) begin(records int) {
	testkit.Must(f.t, f.producer.BeginTransaction())
	for range records {
		testkit.Must(f.t, f.producer.ProduceSync(f.t.Context(), kgo.StringRecord("v")).FirstErr())
	}
}

// end ends the transaction, and advances the fake clock past the next lag measurement.
func (f *transactionFixture) end(result kgo.TransactionEndTry) {
	testkit.Must(f.t, f.producer.EndTransaction(f.t.Context(), result))
	testkit.AdvanceClock(f.t, 15*time.Second)
}

// mrctl runs a command, whose output must match the patterns.
func (f *transactionFixture) mrctl(command string, patterns ...string) {
	f.t.Helper()
	var stdout, stderr bytes.Buffer
	args := append([]string{"--addr", f.cluster.Configs[1].ClientAddr}, strings.Fields(command)...)

	code := run(f.t.Context(), args, nil, &stdout, &stderr, nodes.DialOption(f.t))
	if code != cli.ExitOK {
		f.t.Fatalf("mrctl %s exited with %d, want 0: %s%s", command, code, &stdout, &stderr)
	}
	f.wantMatches("mrctl "+command, stdout.String(), patterns)
}

// get requests an HTTP page, which must match the patterns.
func (f *transactionFixture) get(path string, patterns ...string) {
	f.t.Helper()
	web := http.Client{Transport: &http.Transport{DialContext: testkit.NetworkOf(f.t).DialContext}}
	defer web.CloseIdleConnections()

	resp, err := web.Get("http://" + f.cluster.Configs[1].HTTPAddr + path)
	testkit.Must(f.t, err)
	defer resp.Body.Close()

	page, err := io.ReadAll(resp.Body)
	testkit.Must(f.t, err)
	f.wantMatches("GET "+path, string(page), patterns)
}

func (f *transactionFixture) wantMatches(operation, output string, patterns []string) {
	f.t.Helper()
	output = collapseSpaces(output)
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(output) {
			f.t.Errorf("%s = %q, want a match of %q", operation, output, pattern)
		}
	}
}

func TestLagIncludesOpenTransaction(t *testing.T) {
	withTransactionFixture(t, func(f *transactionFixture) {
		f.begin(1)
		f.end(kgo.TryCommit)
		f.mrctl("consumer reset blocked --topic t --to 1")
		f.mrctl("consumer reset stopped --topic t --to 0")

		f.begin(5)
		f.mrctl("consumer describe blocked", `t 0 1 7 5 0 - -`, `open transaction holds back .*: 5$`)

		// Stream processors keep transactions open for minutes, which must not raise a warning.
		testkit.AdvanceClock(f.t, 5*time.Minute)
		f.mrctl("consumer describe blocked -o json", `"cause":"open_transaction"`, `"notes":\[\]`)

		testkit.AdvanceClock(f.t, 6*time.Minute)
		const cause = "an open transaction holds back records"
		f.mrctl("consumer describe blocked", `t 0 1 7 5 6\d\d open_transaction`, cause, "also has no members")
		f.mrctl("consumer describe stopped", `t 0 0 7 7 6\d\d no_member`)
		f.mrctl("consumer describe blocked -o json", `"end":2,"lag":0,"lag_seconds":0,"cause":"open_transaction"`,
			`"high_watermark":7,"total_lag":5,"total_lag_seconds":6\d\d`)
		f.mrctl("consumer list", `blocked empty 0 1 5 6\d\d open_transaction`)
		f.mrctl("consumer list -o json", `"lag_seconds":0,"total_lag_seconds":6\d\d`)
		f.mrctl("cluster health", `blocked is 1\d min behind on topic t: `+cause)
		f.get("/groups", "5 records", cause)
		f.get("/group?name=blocked", "Total lag: 5 records", cause)

		const labels = `\{consumer_group="blocked",topic="t"\} `
		f.get("/metrics", "consumer_lag_records"+labels+"0 ", "consumer_lag_seconds"+labels+"0 ",
			"consumer_lag_with_open_transactions_records"+labels+"5 ",
			"consumer_lag_with_open_transactions_seconds"+labels+`6\d\d`)

		f.end(kgo.TryAbort)
		f.mrctl("consumer describe blocked", `t 0 1 8 0 0 - -$`)
		f.mrctl("consumer list", `blocked empty 0 1 0 0 -`)
	})
}

func TestRelativeResetCountsRecords(t *testing.T) {
	withTransactionFixture(t, func(f *transactionFixture) {
		// The committed records get the offsets 0, 1, 6 and 7.
		for _, result := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
			f.begin(2)
			f.end(result)
		}

		for _, c := range []struct{ from, shift, want string }{
			{"2", "+1", "7"}, {"0", "+3", "7"}, {"2", "+3", "9"}, {"9", "-1", "7"}, {"7", "-2", "1"}, {"6", "-3", "0"},
		} {
			f.mrctl("consumer reset g --topic t --to " + c.from)
			f.get("/reset?group=g&topic=t&to="+strings.Replace(c.shift, "+", "%2B", 1), `value="0:`+c.want+`"`)
			f.mrctl("consumer reset g --topic t --to "+c.shift, "t 0 "+c.from+" "+c.want+"$")
		}

		f.get("/reset?group=g&topic=t&to=%2B3", "skip <b>3</b> records")
	})
}

func TestResetDryRunNeedsNoReadPermission(t *testing.T) {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("t", 1)
	c.mustRun("a\nb\nc\n", "append", "t")
	c.mustRun("", strings.Fields("consumer reset g --topic t --to 0")...)
	c.cluster.SetFault(func(clienttest.Call) clienttest.Fault { return clienttest.Denied })

	out := c.mustRun("", strings.Fields("consumer reset g --topic t --to +2 --dry-run -o json")...)
	if !strings.Contains(out, `"committed":2`) {
		t.Errorf("mrctl consumer reset --to +2 --dry-run printed %q, want offset 2", out)
	}
}

func TestTxnOfDeletedTopicIsComplete(t *testing.T) {
	withTransactionFixture(t, func(f *transactionFixture) {
		f.begin(1)
		f.mrctl("topic delete t")
		f.end(kgo.TryCommit)
		f.mrctl("txn list -o json", `^\[\]$`)
		f.mrctl("txn describe id", "STATE CompleteCommit")

		f.mrctl("topic undelete t")
		testkit.AdvanceClock(f.t, 15*time.Second)
		f.mrctl("read t", "^v$")
	})
}
