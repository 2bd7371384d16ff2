package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// frontEnds reaches one cluster through mrctl, the console and the HTTP API.
type frontEnds struct {
	*nodeFixture
	cluster *nodes.Cluster
}

func startFrontEnds(t *testing.T, size int) frontEnds {
	cluster := nodes.Start(t, size)
	return frontEnds{&nodeFixture{t, cluster.Nodes[1].ClientAddr(), cluster.Client(client.Config{})}, cluster}
}

// mrctl runs without a terminal. Its arguments may contain spaces.
func (f frontEnds) mrctl(args ...string) runResult {
	var stdout, stderr strings.Builder
	args = append([]string{"--addr", f.addr}, args...)
	code := run(f.Context(), args, strings.NewReader(""), &stdout, &stderr, nodes.DialOption(f.T))
	return runResult{code, stdout.String(), stderr.String()}
}

// get returns the body of a response, whatever its status.
func (f frontEnds) get(path string, query url.Values) string {
	f.Helper()
	web := http.Client{Transport: &http.Transport{DialContext: testkit.NetworkOf(f.T).DialContext}}
	defer web.CloseIdleConnections()

	resp, err := web.Get("http://" + f.cluster.Nodes[1].HTTPAddr() + path + "?" + query.Encode())
	testkit.Must(f, err)
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	testkit.Must(f, err)
	return string(body)
}

// produceOrders stores value-0 to value-4, 50 to 10 seconds ago, and commits offset 2.
func (f frontEnds) produceOrders() {
	f.mustRun("", "topic create orders --partitions 1")
	for i := range 5 {
		f.mustRun(fmt.Sprintf("value-%d\n", i), "produce orders")
		testkit.AdvanceClock(f.T, 10*time.Second)
	}
	f.mustRun("", "consumer reset billing --topic orders --to 2")
}

// lowestMatch returns the lowest text of the pattern's group, or "-".
func lowestMatch(pattern, text string) string {
	lowest := "-"
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		if lowest == "-" || match[1] < lowest {
			lowest = match[1]
		}
	}
	return lowest
}

func TestFrontEndsAgreeOnPositions(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startFrontEnds(t, 1)
		f.produceOrders()
		before := time.Now().Add(-25 * time.Second)

		for _, test := range []struct {
			text string
			// reads has the first offset that mrctl, the console and HTTP show, or "-" for none.
			reads string
			reset string // the new offset in mrctl and the console, from offset 2
		}{
			{"start", "0 0 0", "0"},
			{" Earliest ", "0 0 0", "0"},
			{"3", "3 3 3", "3"},
			{"25s", "3 3 3", "3"},
			{"@25s", "3 3 3", "3"},
			{"1d", "0 0 0", "0"},
			{before.UTC().Format(time.RFC3339), "3 3 3", "3"},
			{"@" + before.In(time.FixedZone("", 3600)).Format(time.RFC3339), "3 3 3", "3"},
			{"2099-01-01T00:00:00Z", "- - -", "5"},
			{"soon", "- - -", "-"},
			{"9223372036854775808", "- - -", "-"},

			// Each front end chooses its time zone, and what "end" and a sign mean for a read.
			{before.UTC().Format(time.DateTime), "3 3 -", "3"},
			{"latest", "- 0 -", "5"},
			{"+1", "1 - 1", "3"},
			{"-1", "- - 4", "1"},
		} {
			const value = `value-(\d)`
			inLocalZone := strings.Replace(test.text, before.UTC().Format(time.DateTime),
				before.Local().Format(time.DateTime), 1)

			reads := fmt.Sprint(
				lowestMatch(value, f.mrctl("read", "orders", "--from="+inLocalZone).stdout), " ",
				lowestMatch(value, f.get("/topic", url.Values{"name": {"orders"}, "from": {test.text}})), " ",
				lowestMatch(value, f.get("/v1/topics/orders/records", url.Values{"from": {test.text}})))
			if reads != test.reads {
				t.Errorf("reads from %q start at %s, want %s", test.text, reads, test.reads)
			}

			command := f.mrctl("consumer", "reset", "billing", "--topic=orders", "--to="+inLocalZone, "--dry-run",
				"-ojson")
			page := f.get("/reset", url.Values{"group": {"billing"}, "topic": {"orders"}, "to": {test.text}})
			byCommand, byPage := lowestMatch(`"committed":(\d)`, command.stdout), lowestMatch(`value="0:(\d)"`, page)

			// The console only previews a reset to a future time, with a warning. mrctl refuses it.
			isFuture, wantByCommand := strings.HasPrefix(test.text, "2099"), test.reset
			if isFuture {
				wantByCommand = "-"
			}
			if byCommand != wantByCommand || byPage != test.reset {
				t.Errorf("reset to %q = %s in mrctl and %s in the console, want %s and %s", test.text, byCommand,
					byPage, wantByCommand, test.reset)
			}

			if strings.Contains(command.stderr, "future") != isFuture || strings.Contains(page, "future") != isFuture {
				t.Errorf("reset to %q: want a warning only for a future time:\n%s%s", test.text, command.stderr, page)
			}
		}
	})
}

// The HTTP API cannot alter topics.
func TestFrontEndsAgreeOnDeletions(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := startFrontEnds(t, 1)

		for i, test := range []struct {
			before, setting, value string
			deletes                bool
		}{
			{"retention.ms=86400000", "retention.ms", "3600000", true},
			{"retention.ms=86400000", "retention.ms", "172800000", false},
			{"retention.ms=86400000", "retention.ms", "-1", false},
			{"retention.ms=-1", "retention.bytes", "1000000000", true},
			{"retention.ms=-1", "cleanup.policy", "compact", true},
			{"cleanup.policy=compact", "cleanup.policy", "compact,delete", true},
			{"cleanup.policy=compact", "cleanup.policy", "delete", true},
			{"cleanup.policy=compact", "delete.retention.ms", "1000", true},
			{"cleanup.policy=compact", "delete.retention.ms", "172800000", false},
			{"cleanup.policy=compact", "retention.ms", "3600000", false},
		} {
			topic := fmt.Sprint("t", i)
			f.mustRun("", "topic create "+topic+" --partitions 1 --config "+test.before)

			name, value, _ := strings.Cut(test.before, "=")
			configs := map[string]string{name: value}
			configs[test.setting] = test.value
			if test.setting == "cleanup.policy" && test.value != "compact" {
				configs["retention.ms"] = "604800000" // in a file, the default is unlimited
			}

			var entries []string
			for name, value := range configs { // the order does not matter
				entries = append(entries, fmt.Sprintf("%s: %q", name, value))
			}

			file := filepath.Join(t.TempDir(), "topics.yaml")
			text := fmt.Sprintf("{topics: [{name: %s, partitions: 1, config: {%s}}]}", topic,
				strings.Join(entries, ", "))
			testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
			plan := f.mrctl("apply", file, "--dry-run")

			page := f.get("/edit-setting", url.Values{
				"name": {topic}, "setting": {test.setting}, "value": {test.value}, "reviewed": {"1"},
			})
			alter := f.runInteractively(strings.NewReader("n\n"),
				fmt.Sprintf("topic alter %s --config %s=%s", topic, test.setting, test.value))

			got := fmt.Sprint(regexp.MustCompile("lowering|turning on").MatchString(plan.stdout+plan.stderr),
				regexp.MustCompile("will be limited|will permanently").MatchString(page),
				strings.Contains(alter.stderr, "this change"))
			if want := fmt.Sprint(test.deletes, test.deletes, test.deletes); got != want {
				t.Errorf("%+v: apply, the console and topic alter warn: %s, want %s\n%+v\n%+v", test, got, want, plan,
					alter)
			}

			f.mustRun("", "topic delete "+topic)
		}
	})
}

func TestConsoleCountsDeletedRecords(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startFrontEnds(t, 1)
		f.mustRun("", "topic create t --partitions 1")
		f.mustRun("a\nb\n", "produce t")
		testkit.AdvanceClock(t, time.Minute)
		f.mustRun("c\n", "produce t")

		for _, test := range []struct{ setting, value, want string }{
			{"retention.ms", "30s", "deletes up to 2 of 3 records"},
			{"retention.ms", "1h", "deletes 0 of 3 records"},
			{"retention.bytes", "1", "deletes about 3 of 3 records"},
		} {
			page := f.get("/edit-setting", url.Values{
				"name": {"t"}, "setting": {test.setting}, "value": {test.value}, "reviewed": {"1"},
			})
			if !strings.Contains(page, test.want) {
				t.Errorf("the form for %s=%s lacks %q:\n%s", test.setting, test.value, test.want, page)
			}
		}
	})
}

func TestCanStopAgreesWithStoppingNode(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startFrontEnds(t, 3)
		f.mustRun("", "topic create orders --partitions 3")

		for _, step := range []struct {
			change  func()
			canStop bool
		}{
			{func() {}, true},
			{func() { f.cluster.Stop(3) }, false},
			{func() { f.cluster.Start(3) }, true},
		} {
			step.change()
			testkit.AdvanceClock(t, 15*time.Second)

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := f.cluster.Nodes[2].WaitUntilSafeToStop(ctx)
			cancel()

			if r := f.mrctl("node", "can-stop", "2"); (r.exitCode == cli.ExitOK) != step.canStop ||
				(err == nil) != step.canStop {
				t.Errorf("can-stop = %+v and WaitUntilSafeToStop() = %v, want %t from both", r, err, step.canStop)
			}
		}
	})
}

func TestAlterAsksBeforeResettingCompactionDelay(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := startNodeFixture(t)
		f.mustRun("", "topic create t --config cleanup.policy=compact --config min.compaction.lag.ms=60000")
		f.mustRun("a\nb\n", "produce t --key k")
		testkit.AdvanceClock(t, time.Second)

		r := f.runInteractively(strings.NewReader("n\n"), "topic alter t --reset-config min.compaction.lag.ms")
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "from 60000 to 0") {
			t.Errorf("declined reset = %+v, want a warning and ExitFailed", r)
		}
	})
}
