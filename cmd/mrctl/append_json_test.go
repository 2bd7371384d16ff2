package main

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestProduceReadsConsumeJSON(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 0)
	c.store("src", 1, unusualRecords...)
	// The line of this record is longer than the limit for a record.
	c.store("src", 1, client.Record{Value: make([]byte, 400_000), TimestampMillis: 7})

	clean := c.mustRun("", "consume", "src", "--print", "json")
	windows := strings.ReplaceAll(clean, "\n", "\r\n") + "\r\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
	testkit.Must(t, err)

	for topic, stdin := range map[string]string{ // map order does not matter
		"clean":   clean,
		"windows": "\ufeff" + windows,
		"utf16":   utf16,
		"blank":   "\n \n" + strings.TrimSpace(clean),
	} {
		c.cluster.CreateTopic(topic, 2)
		c.mustRun(stdin, "produce", topic, "--input", "json", "--same-partition")
		if got, want := c.stored(topic, 1), c.stored("src", 1); !reflect.DeepEqual(got, want) {
			t.Errorf("the input %q gave %d records that differ from the %d printed ones", topic, len(got), len(want))
		}
	}
}

func TestProduceJSONAppliesDefaultsAndFlags(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCopyCluster(t, 0)
		want := []client.Record{{
			Key: []byte("k"), Value: []byte("v"), TimestampMillis: time.Now().UnixMilli(),
			Headers: []client.Header{{Key: "a"}, {Key: "b", Value: []byte("c")}},
		}}

		c.mustRun(`{"partition":9,"key":"k","value":"v","headers":[{"key":"a","value":null}]}`,
			"produce", "dst", "--input", "json", "--header", "b=c")
		if got := c.stored("dst", client.KeyPartition([]byte("k"), 2)); !reflect.DeepEqual(got, want) {
			t.Errorf("mrctl produce stored %+v, want %+v", got, want)
		}
	})
}

func TestProduceJSONMessages(t *testing.T) {
	t.Parallel()
	c := startCopyCluster(t, 0)
	for _, test := range []struct {
		flags, stdin string
		code         int
		want         string
	}{
		{"--input json", "{\"value\":\"v\"}\n\n{}\n", cli.ExitFailed, "appended 1 records\nmrctl: line 3: the field"},
		{"--input json --same-partition", `{"value":""}`, cli.ExitFailed, `line 1: the field "partition" is missing`},
		{"--input json --same-partition", `{"value":"","partition":2}`, cli.ExitFailed, "partition 2 does not exist"},
		{"--input json --key k", "", cli.ExitUsage, "--input json and --key"},
		{"--same-partition", "", cli.ExitUsage, "requires --input json"},
		{"", `{"partition":0,"offset":0,"timestamp_ms":1,"key":null,"value":"v"}`, cli.ExitOK, "use --input json"},
	} {
		r := c.run(strings.NewReader(test.stdin), strings.Fields("produce dst "+test.flags)...)
		if r.exitCode != test.code || !strings.Contains(r.stderr, test.want) {
			t.Errorf("mrctl produce = %+v, want %+v", r, test)
		}
	}
}
