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

// For every combination of a topic's history and a change, mrctl must ask about exactly the limits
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

var warnedLimitPattern = regexp.MustCompile(`from \S+ to (\S+),|\[(y/N)\]`)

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
	if len(want) > 0 || !wasCompacting && f.isCompacting("t") {
		want = append(want, "y/N")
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
	testkit.WithFakeClock(t, func(t *testing.T) {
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
			f.mustRun("n\n", alter+"script"),
			f.runInteractively(strings.NewReader("n\n"), alter+"json -o json"),
		} {
			if r.exitCode != cli.ExitOK || strings.Count(r.stderr, "from unlimited to 168h") != 1 {
				t.Errorf("topic alter in a script = %+v, want success and one warning", r)
			}
		}

		for _, args := range []string{"flag --retention 1h", "setting --config retention.ms=5 --retention-bytes 1GiB"} {
			r := f.runInteractively(strings.NewReader(""), alter+args)
			if r.exitCode != cli.ExitOK || r.stderr != "" {
				t.Errorf("topic alter %s = %+v, want success without a warning", args, r)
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
		if r.exitCode != cli.ExitOK || !strings.Contains(r.stderr, "from unlimited to 1KiB") {
			t.Errorf("topic alter during another change = %+v, want success and a warning about 1KiB", r)
		}
	})
}
