package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// unusualRecords has every distinction that a copy could lose.
var unusualRecords = []client.Record{
	{Key: []byte("k"), Value: []byte("line\r\nbreak \"ü\" \x00\u2028"), TimestampMillis: 1_700_000_000_123},
	{Key: []byte{0xff, 0}, Value: []byte{0xfe, '\n'}, TimestampMillis: 1},
	{Key: []byte("tombstone"), TimestampMillis: 0},
	{Key: []byte{}, Value: []byte{}, TimestampMillis: recordbatch.NoTimestamp},
	{TimestampMillis: 5, Headers: []client.Header{
		{Key: "b", Value: []byte("1")}, {Key: "a"}, {Key: "b", Value: []byte{}}, {Key: "\xff", Value: []byte{0xff}},
	}},
}

func (c *cliFixture) store(topic string, partition int, records ...client.Record) {
	c.Helper()
	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	testkit.Must(c, err)
	testkit.Must(c, c.cluster.Append(topic, partition, batch))
}

func (c *cliFixture) stored(topic string, partition int) []client.Record {
	c.Helper()
	records, err := c.cluster.Records(topic, partition)
	testkit.Must(c, err)
	return records
}

// startCopyCluster creates the topics "src" and "dst" with two partitions. In each partition of
// "src", the record at offset n has the value "PARTITION/n" and the timestamp n seconds.
func startCopyCluster(t *testing.T, records int) *cliFixture {
	c := startCluster(t, 1)
	c.cluster.CreateTopic("src", 2)
	c.cluster.CreateTopic("dst", 2)
	for p := range 2 {
		for n := range records {
			value := fmt.Appendf(nil, "%d/%d", p, n)
			c.store("src", p, client.Record{Value: value, TimestampMillis: int64(n) * 1000})
		}
	}
	return c
}

type copyOutput struct {
	Complete        bool
	Copied, Unknown int
	FilteredOut     int `json:"filtered_out"`
	DeletedOffsets  int `json:"deleted_offsets"`
	MayRepeat       int `json:"may_repeat"`
	Remaining       []string
}

func parseCopyOutput(t *testing.T, r runResult) (out copyOutput) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.stdout), &out); err != nil {
		t.Fatalf("mrctl copy = %+v, want JSON: %v", r, err)
	}
	return out
}

// continueCopy runs the command that a stopped copy has suggested.
func (c *cliFixture) continueCopy(stopped runResult) {
	c.Helper()
	_, command, ok := strings.Cut(stopped.stderr, "run: mrctl ")
	if !ok {
		c.Fatalf("mrctl copy printed %q, want a command that continues the copy", stopped.stderr)
	}

	command, _, _ = strings.Cut(command, "\n")
	c.mustRun("", splitShellWords(command+"\n")...)
}

func TestCopyKeepsRecordsUnchanged(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 0)
	c.store("src", 1, unusualRecords...)

	out := collapseSpaces(c.mustRun("", "copy", "src", "dst", "--same-partition", "--compress", "zstd"))
	if want := "PARTITION FROM TO RECORDS 1 0 5 5 copied 5 records from src to dst"; out != want {
		t.Errorf("mrctl copy printed %q, want %q", out, want)
	}
	if got, want := c.stored("dst", 1), c.stored("src", 1); !reflect.DeepEqual(got, want) {
		t.Errorf("the copy has %+v, want %+v", got, want)
	}
}

func TestCopySelectsRecords(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{ // map order does not matter
		"--from 1 --to 3":           "0/1 0/2 1/1 1/2",
		"--partition 1 --from 3":    "1/3",
		"--filter .offset==2":       "0/2 1/2",
		"--offsets 1:3-end,0:0-1":   "0/0 1/3",
		"--offsets 0:2-9 --dry-run": "",
		"--from 4":                  "",
		"--from @1970-01-01T00:00:02Z --to @1970-01-01T00:00:03Z": "0/2 1/2",
	} {
		c := startCopyCluster(t, 4)
		c.mustRun("", strings.Fields("copy src dst --same-partition "+flags)...)
		if got := collapseSpaces(c.mustRun("", "consume", "dst")); got != want {
			t.Errorf("mrctl copy %s stored %q, want %q", flags, got, want)
		}
	}
}

func TestCopyDryRunCountsRecords(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 4)
	got := collapseSpaces(c.mustRun("", "copy", "src", "dst", "--from", "1", "--filter", ".offset > 1", "--dry-run"))
	want := "PARTITION FROM TO RECORDS 0 1 4 2 1 1 4 2 would copy 4 records from src to dst; the filter omitted 2"
	if got != want {
		t.Errorf("mrctl copy --dry-run printed %q, want %q", got, want)
	}
}

// A user who deletes the originals after a copy must learn of records that the filter could not judge.
func TestCopyFailsIfFilterDoesNotApply(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 1)
	c.store("src", 0, client.Record{Value: []byte(`{"customer":18}`)})

	r := c.run(nil, "copy", "src", "dst", "--filter", ".value.customer != 17")
	if r.exitCode != 1 || c.mustRun("", "consume", "dst") != "" ||
		!strings.Contains(r.stderr, "not apply to 2 records") {
		t.Errorf("mrctl copy of plain text with a filter on a field = %+v, want a failure without a copy", r)
	}
}

// Only the last record of the second partition makes the filter valid.
func TestCopyChecksFilterBeforeStoring(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 0)
	c.store("src", 0, client.Record{Value: []byte(`{"id":7}`)})

	args := []string{"copy", "src", "dst", "--same-partition", "--filter", `.value.id != "a"`}
	r := c.run(nil, args...)
	if stored := c.stored("dst", 0); r.exitCode != 1 || len(stored) > 0 || !strings.Contains(r.stderr, "fits no") {
		t.Errorf("mrctl %q = %+v and stored %v, want an error and no records", args, r, stored)
	}

	c.store("src", 1, client.Record{Value: []byte(`{"id":"a"}`)})
	r = c.run(nil, args...)
	if stored := c.stored("dst", 0); r.exitCode != 0 || len(stored) != 1 {
		t.Errorf("mrctl %q = %+v and stored %v, want 1 record", args, r, stored)
	}
}

// The rate makes partition 1 receive copies from partition 0 before it is read.
func TestCopyIntoSourceEnds(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCopyCluster(t, 10)
		r := c.run(nil, "copy", "src", "src", "--rate", "5", "--same-partition=false")
		if got := strings.Count(c.mustRun("", "consume", "src"), "\n"); r.exitCode != cli.ExitOK || got != 40 {
			t.Errorf("mrctl copy = %+v and left %d records, want success and 40", r, got)
		}
		if !strings.Contains(r.stderr, "% of the range read") {
			t.Errorf("mrctl copy printed %q, want progress", r.stderr)
		}
	})
}

func TestCopyWithinTopicKeepsPartitions(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 0)
	for p := range 2 {
		c.store("src", p, client.Record{Key: []byte("same key"), Value: []byte(strconv.Itoa(p))})
	}

	c.mustRun("", "copy", "src", "src")
	if got, want := collapseSpaces(c.mustRun("", "consume", "src")), "0 0 1 1"; got != want {
		t.Errorf("after mrctl copy src src, the partitions have %q, want %q", got, want)
	}
}

func TestCopyKeepsKeyOrderWithLostResponses(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.cluster.CreateTopic("src", 1)
		c.cluster.CreateTopic("dst", 3)
		var want [3][]string
		for n := range 300 {
			key := []byte(strconv.Itoa(n % 17))
			c.store("src", 0, client.Record{Key: key, Value: []byte(strconv.Itoa(n))})
			want[client.KeyPartition(key, 3)] = append(want[client.KeyPartition(key, 3)], strconv.Itoa(n))
		}

		faults := []clienttest.Fault{clienttest.None, clienttest.UnknownStored, clienttest.None, clienttest.BreakAfter}
		writes := 0
		c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			if call.Read {
				return clienttest.None
			}
			writes++
			return faults[writes%len(faults)]
		})

		c.mustRun("", "copy", "src", "dst", "--rate", "1000")
		c.cluster.SetFault(nil)
		if writes < len(faults) {
			t.Fatalf("the copy made %d writes, want every fault to occur", writes)
		}

		for p := range want {
			got := strings.Fields(c.mustRun("", "consume", "dst", "--partition", strconv.Itoa(p)))
			if !slices.Equal(got, want[p]) {
				t.Errorf("partition %d has %v, want %v", p, got, want[p])
			}
		}
	})
}

func TestCopyContinuesAfterInterrupt(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCopyCluster(t, 10)
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(550*time.Millisecond, interrupt)

		var stdout, stderr bytes.Buffer
		args := []string{"--addr", c.cluster.Addrs()[0], "copy", "src", "src", "--same-partition", "--from", "1",
			"--filter", ".offset != 8", "--rate", "10", "--timeout", "1m", "-o", "json"}
		code := run(ctx, args, nil, &stdout, &stderr, nodes.DialOption(t))
		r := runResult{code, stdout.String(), stderr.String()}
		want := copyOutput{Copied: 6, Remaining: []string{"0:7-10", "1:1-10"}}
		if got := parseCopyOutput(t, r); code != cli.ExitFailed || !reflect.DeepEqual(got, want) {
			t.Fatalf("the interrupted copy = %+v, want ExitFailed and %+v", r, want)
		}

		c.continueCopy(r)
		wantCopies := "0/1 0/2 0/3 0/4 0/5 0/6 0/7 0/9 1/1 1/2 1/3 1/4 1/5 1/6 1/7 1/9"
		if got := collapseSpaces(c.mustRun("", "consume", "src", "--from", "10")); got != wantCopies {
			t.Errorf("both runs together stored %q, want %q", got, wantCopies)
		}
	})
}

// Partition 0 of the target fails while partition 1 stores its records.
func TestCopyCountsRecordsAfterFailedBatch(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		fault                    clienttest.Fault
		code, unknown, mayRepeat int
	}{
		{clienttest.DiskFull, cli.ExitFailed, 0, 3},
		{clienttest.UnknownLost, cli.ExitOutcomeUnknown, 3, 6},
	} {
		testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
			c := startCopyCluster(t, 3)
			c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
				if call.Read || call.Partition == 1 {
					return clienttest.None
				}
				return test.fault
			})

			r := c.run(nil, "copy", "src", "dst", "--same-partition", "-o", "json")
			want := copyOutput{
				Copied: 3, Unknown: test.unknown, MayRepeat: test.mayRepeat, Remaining: []string{"0:0-3", "1:0-3"},
			}
			if got := parseCopyOutput(t, r); r.exitCode != test.code || !reflect.DeepEqual(got, want) ||
				!strings.Contains(r.stderr, fmt.Sprintf("up to %d records a second time", test.mayRepeat)) {
				t.Fatalf("mrctl copy = %+v, want exit code %d and %+v", r, test.code, want)
			}

			c.cluster.SetFault(nil)
			c.continueCopy(r)
			if got, want := collapseSpaces(c.mustRun("", "consume", "dst")),
				"0/0 0/1 0/2 1/0 1/1 1/2 1/0 1/1 1/2"; got != want {
				t.Errorf("both runs together stored %q, want %q", got, want)
			}
		})
	}
}

func TestCopyStopsAtOversizedRecord(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 2)
	c.store("src", 0, client.Record{Value: make([]byte, 2000)})
	c.cluster.SetRecordBytesMax(1000)

	for _, flag := range []string{"--dry-run", "--same-partition"} {
		r := c.run(nil, "copy", "src", "dst", flag, "-o", "json")
		want := copyOutput{Copied: 2, Remaining: []string{"0:2-3", "1:0-2"}}
		if got := parseCopyOutput(t, r); r.exitCode != cli.ExitFailed || !reflect.DeepEqual(got, want) ||
			!strings.Contains(r.stderr, "offset 2 of src/0: the record has 2000 bytes") {
			t.Errorf("mrctl copy %s = %+v, want ExitFailed, the record's offset and %+v", flag, r, want)
		}
	}
}

func TestCopyFailsAfterRetentionGap(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 3)
	c.cluster.Truncate("src", 1)
	c.cluster.Truncate("src", 1)

	r := c.run(nil, "copy", "src", "dst", "--offsets", "0:0-3,1:0-3", "-o", "json")
	want := copyOutput{Copied: 4, DeletedOffsets: 2, Remaining: []string{}}
	if got := parseCopyOutput(t, r); r.exitCode != cli.ExitFailed || !reflect.DeepEqual(got, want) {
		t.Errorf("mrctl copy = %+v, want ExitFailed and %+v", r, want)
	}
}

func TestCopyRefusesBeforeStoring(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 3)
	c.cluster.CreateTopic("narrow", 1)
	c.cluster.Truncate("src", 1)
	for _, test := range []struct {
		args string
		code int
		want string
	}{
		{"src missing", cli.ExitFailed, "no records were copied: describe missing"},
		{"src missing --dry-run", cli.ExitFailed, "does not exist"},
		{"missing dst", cli.ExitFailed, "does not exist"},
		{"src narrow --same-partition", cli.ExitFailed, "needs partition 1 in topic narrow"},
		{"src dst --from 4", cli.ExitFailed, "beyond the end"},
		{"src dst --from 0", cli.ExitFailed, "src/1 starts at offset 1"},
		{"src dst --offsets 0:0-1,1:4-5", cli.ExitFailed, "src/1 ends at offset 3"},
		{"src dst --offsets 2:0-1", cli.ExitFailed, "partition 2 does not exist"},
		{"src dst --offsets 0:2-1", cli.ExitUsage, "FROM is after TO"},
		{"src dst --offsets 0:0-1 --offsets 0:1-2", cli.ExitUsage, "more than one range"},
		{"src dst --offsets=", cli.ExitUsage, "want PARTITION:FROM-TO"},
		{"src dst --offsets 0:0-1 --to 1", cli.ExitUsage, "cannot be used together"},
		{"src dst --from 2 --to 1", cli.ExitUsage, "--from 2 is after --to 1"},
		{"src dst --from 1h --to 2h", cli.ExitUsage, "--from 1h is after --to 2h"},
		{"src dst --from @9999-01-01", cli.ExitUsage, "in the future"},
		{"src dst --from end", cli.ExitUsage, "selects no record"},
	} {
		r := c.run(nil, strings.Fields("copy "+test.args)...)
		if r.exitCode != test.code || !strings.Contains(r.stderr, test.want) {
			t.Errorf("mrctl copy %s = %+v, want exit code %d and %q", test.args, r, test.code, test.want)
		}
	}

	if got := c.mustRun("", "consume", "dst") + c.mustRun("", "consume", "narrow"); got != "" {
		t.Errorf("the refused copies stored %q, want nothing", got)
	}
}

func TestConsumeStopsAtTime(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 3)
	for flags, want := range map[string]string{ // map order does not matter
		"--to @1970-01-01T00:00:02Z":                        "0/0 0/1 1/0 1/1",
		"--to @1970-01-01T00:00:02Z --partition 1 --from 1": "1/1",
		"--to @1970-01-01T00:00:00Z":                        "",
		"--to 1h --from 2":                                  "0/2 1/2",
	} {
		if got := collapseSpaces(c.mustRun("", strings.Fields("consume src "+flags)...)); got != want {
			t.Errorf("mrctl consume %s printed %q, want %q", flags, got, want)
		}
	}
}

func TestConsumePrintsHeaders(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 0)
	c.store("src", 0, unusualRecords[3:]...)
	got := c.mustRun("", "consume", "src", "--print", "offset,headers")
	if want := "0\t\n1\tb=1,a,b=,\xff=\xff\n"; got != want {
		t.Errorf("mrctl consume --print offset,headers printed %q, want %q", got, want)
	}
}
