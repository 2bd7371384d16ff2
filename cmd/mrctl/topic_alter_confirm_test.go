package main

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// nodeFixture runs mrctl against a real node.
type nodeFixture struct {
	*testing.T
	addr   string
	client *client.Client
}

func startNodeFixture(t *testing.T, options ...nodes.Option) *nodeFixture {
	cluster := nodes.Start(t, 1, options...)
	return &nodeFixture{t, cluster.Nodes[1].ClientAddr(), cluster.Client(client.Config{})}
}

func (f *nodeFixture) mustRun(stdin, args string) runResult {
	f.Helper()
	var stdout, stderr bytes.Buffer
	all := strings.Fields("--addr " + f.addr + " " + args)

	code := run(f.Context(), all, strings.NewReader(stdin), &stdout, &stderr, nodes.DialOption(f.T))
	if code != cli.ExitOK {
		f.Fatalf("mrctl %s exited with %d, want 0: %s%s", args, code, &stdout, &stderr)
	}
	return runResult{code, stdout.String(), stderr.String()}
}

// runScript runs mrctl without a terminal.
func (f *nodeFixture) runScript(args string) runResult {
	var stdout, stderr bytes.Buffer
	all := strings.Fields("--addr " + f.addr + " " + args)

	code := run(f.Context(), all, strings.NewReader("y\n"), &stdout, &stderr, nodes.DialOption(f.T))
	return runResult{code, stdout.String(), stderr.String()}
}

// runInteractively runs mrctl as if on a terminal.
func (f *nodeFixture) runInteractively(stdin io.Reader, args string) runResult {
	var stdout, stderr bytes.Buffer
	o := cli.NewOptions(version, &stdout, &stderr)
	o.DialOptions = []grpc.DialOption{nodes.DialOption(f.T)}
	o.Interactive = true

	root := newRootCommand(o)
	root.SetArgs(strings.Fields("--addr " + f.addr + " " + args))
	root.SetIn(stdin)
	root.SetOut(o.Stdout)

	err := root.ExecuteContext(f.Context())
	return runResult{cli.ExitCode(err), stdout.String(), stderr.String()}
}

func (f *nodeFixture) retention(topic string) (millis, size int64) {
	f.Helper()
	d, err := f.client.Describe(f.Context(), topic, false)
	testkit.Must(f, err)
	return d.GetRetentionMs(), d.GetRetentionBytes()
}

func (f *nodeFixture) isCompacting(topic string) bool {
	f.Helper()
	d, err := f.client.Describe(f.Context(), topic, false)
	testkit.Must(f, err)
	return d.GetCompacting()
}

// For every combination of a topic's history and a change, mrctl must report exactly the limits
// that the cluster then lowers.
func TestAlterPredictsImplicitRetention(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	limits := []string{
		"", "--retention 7d", "--retention 30d --retention-bytes 1GiB",
		"--config retention.ms=-1", "--config retention.ms=0 --config retention.bytes=0",
	}
	policies := []string{"delete", "", "compact", "compact --compaction off", "compact,delete"}
	changes := []string{
		"--config cleanup.policy=delete", "--config cleanup.policy=delete,compact", "--config cleanup.policy=compact",
		"--reset-config cleanup.policy", "--reset-config retention.ms", "--reset-config retention.bytes",
		"--config cleanup.policy=compact,delete --reset-config retention.ms --reset-config retention.bytes",
	}

	testkit.WithFakeClock(t, func(t *testing.T) {
		f := startNodeFixture(t)
		for _, limit := range limits {
			for _, policy := range policies {
				for _, change := range changes {
					f.mustRun("", "topic create t --partitions 1 "+limit)
					f.mustRun("", "topic alter t --config cleanup.policy="+policy)
					f.checkRetentionWarnings(fmt.Sprintf("limits %q, policy %q", limit, policy), change)
					f.mustRun("", "topic delete t --now")
				}
			}
		}
	})
}

var warnedLimitPattern = regexp.MustCompile(`from \S+ to ([^\s,]+)|turns on (compaction)`)

func (f *nodeFixture) checkRetentionWarnings(history, change string) {
	oldMillis, oldSize := f.retention("t")
	wasCompacting := f.isCompacting("t")
	result := f.runInteractively(strings.NewReader("y\n"), "topic alter t "+change)
	millis, size := f.retention("t")

	var got, want []string
	for _, match := range warnedLimitPattern.FindAllStringSubmatch(result.stderr, -1) {
		got = append(got, match[1]+match[2])
	}

	if millis > 0 && (oldMillis == 0 || millis < oldMillis) {
		want = append(want, flagvalue.FormatRetentionTime(millis))
	}
	if size > 0 && size != oldSize {
		want = append(want, flagvalue.FormatSize(size))
	}
	if !wasCompacting && f.isCompacting("t") {
		want = append(want, "compaction")
	}

	if result.exitCode != cli.ExitOK || !slices.Equal(got, want) {
		f.Errorf("%s: topic alter %s = %+v, want success after %v", history, change, result, want)
	}
}

// callbackReader calls beforeRead whenever mrctl waits for input.
type callbackReader struct {
	io.Reader
	beforeRead func()
}

func (r callbackReader) Read(p []byte) (int, error) {
	r.beforeRead()
	return r.Reader.Read(p)
}

func TestAlterConfirmsImplicitRetention(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startNodeFixture(t)
		for _, topic := range []string{"declined", "script", "json", "flag", "setting", "raced"} {
			f.mustRun("", "topic create --partitions 1 --config cleanup.policy=compact "+topic)
		}

		const alter = "topic alter --config cleanup.policy=delete "

		for _, reply := range []string{"n\n", "\n", ""} {
			r := f.runInteractively(strings.NewReader(reply), alter+"declined --partitions 2")
			d, err := f.client.Describe(t.Context(), "declined", false)
			testkit.Must(t, err)
			if r.exitCode != cli.ExitFailed || d.GetRetentionMs() != 0 || len(d.GetPartitions()) != 1 {
				t.Errorf("topic alter with the reply %q = %+v, topic %v, want a failure and no change", reply, r, d)
			}
		}

		for _, r := range []runResult{
			f.runScript(alter + "script"),
			f.runInteractively(strings.NewReader("y\n"), alter+"json -o json"),
			f.runScript("topic alter script --config cleanup.policy=compact,delete --retention-bytes 10GiB"),
		} {
			if r.exitCode != cli.ExitFailed || strings.Count(r.stderr, "from unlimited to 168h") != 1 {
				t.Errorf("topic alter in a script = %+v, want a failure that names the limit", r)
			}
		}

		for _, args := range []string{"flag --retention 1h", "setting --config retention.ms=5 --retention-bytes 1GiB"} {
			r := f.runInteractively(strings.NewReader(""), alter+args)
			if r.exitCode != cli.ExitOK || strings.Contains(r.stderr, "[y/N]") {
				t.Errorf("topic alter %s = %+v, want success without a question", args, r)
			}
		}

		// The user takes longer than --timeout, and another client stores a limit in the meantime.
		r := f.runInteractively(callbackReader{strings.NewReader("yes\n"), func() {
			testkit.AdvanceClock(t, time.Minute)
			change := client.TopicChange{Settings: map[string]string{"retention.bytes": "1024"}}
			if _, err := f.client.AlterTopicWith(t.Context(), "raced", change); err != nil {
				t.Error(err)
			}
		}}, alter+"raced")
		if millis, _ := f.retention("raced"); r.exitCode != cli.ExitFailed || millis != 0 {
			t.Errorf("topic alter during another change = %+v, retention %d, want a failure and no limit", r, millis)
		}
	})
}

func TestAlterCountsDeletedRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startNodeFixture(t)
		f.mustRun("", "topic create t --partitions 2")
		f.mustRun(numberedLines(30), "produce t --key k --partition 0")
		f.mustRun(numberedLines(10), "produce t --key k --partition 1")
		testkit.AdvanceClock(t, 2*time.Minute)
		f.mustRun(numberedLines(60), "produce t --key k --partition 0")

		for args, want := range map[string]string{ // map order does not matter
			"--retention 1m": "up to 40 of 100 records",
			"--config retention.ms=60000 --partitions 3":      "up to 40 of 100 records",
			"--retention-bytes 1":                             "about 100 of 100 records",
			"--config cleanup.policy=compact":                 "up to 100 of 100 records",
			"--config cleanup.policy=compact --compaction on": "up to 100 of 100 records",
		} {
			r := f.runScript("topic alter t " + args)
			if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, want) ||
				!strings.Contains(r.stderr, "--yes") {
				t.Errorf("topic alter %s = %+v, want a failure with %q and --yes", args, r, want)
			}
		}

		d, err := f.client.Describe(t.Context(), "t", false)
		testkit.Must(t, err)
		if d.GetRetentionMs() != 0 || d.GetRetentionBytes() != 0 || d.GetCompacting() || len(d.GetPartitions()) != 2 {
			t.Fatalf("the topic after the refused changes = %v, want it unchanged", d)
		}

		f.mustRun("", "topic alter t --retention 1h --retention-bytes 1GiB")
		if r := f.mustRun("", "topic alter t --retention 1m --yes"); !strings.Contains(r.stderr, "up to 40 of") {
			t.Errorf("topic alter --yes = %+v, want the count", r)
		}
		testkit.Eventually(t, "retention deletes the counted records", func() bool {
			return f.mustRun("", "consume t").stdout == numberedLines(60)
		})
	})
}

func TestAlterAsksIfItCannotCount(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		password := g.writeFile("ops", "second")
		g.runAsRoot("topic", "create", "t", "--partitions", "1")
		g.runAsRoot("user", "create", "ops", "--write", "t", "--new-password-file", password)
		g.runAsRoot("acl", "allow", "ops", "alter-configs", "topic:t")
		g.runAsRoot("acl", "allow", "ops", "alter-configs", "cluster")

		run := func(line string) runResult {
			return g.runAs("", "", "v\n", append(strings.Fields(line), "--user", "ops", "--password-file", password)...)
		}
		run("produce t")

		for _, line := range []string{
			"topic alter t --retention 7d", "topic alter t --retention-bytes 1GiB", "cluster keep-deleted 1h",
		} {
			if r := run(line); r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "add --yes") {
				t.Errorf("mrctl %s = %+v, want a failure that asks for --yes", line, r)
			}
			if r := run(line + " --yes"); r.exitCode != cli.ExitOK {
				t.Errorf("mrctl %s --yes = %+v, want success", line, r)
			}
		}
	})
}

func TestKeepDeletedConfirmsPurge(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startNodeFixture(t)
		f.mustRun("", "topic create t --partitions 1")
		f.mustRun("v\n", "produce t")
		f.mustRun("", "topic delete t")
		testkit.AdvanceClock(t, 2*time.Minute)
		f.mustRun("", "cluster keep-deleted 1h")

		for _, period := range []string{"1m", "0"} {
			r := f.runScript("cluster keep-deleted " + period)
			if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "purges the deleted topic t") {
				t.Errorf("cluster keep-deleted %s = %+v, want a failure that names topic t", period, r)
			}
		}

		f.mustRun("", "topic undelete t")
	})
}
