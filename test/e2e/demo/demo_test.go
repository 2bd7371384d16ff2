package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseAckLineNeedsSixNumbers(t *testing.T) {
	r, err := parseAckLine("2\t1000\t50\t7\t1234\t3")
	want := (appendAck{partition: 2, offset: 1000, recordCount: 50, term: 7, index: 1234, fsyncedReplicas: 3})
	if err != nil || r != want {
		t.Errorf("parseAckLine = %+v, %v, want %+v", r, err, want)
	}

	for _, bad := range []string{"", "1\t2\t3\t4\t5", "1\t2\t3\t4\t5\tx", "1 2 3 4 5 6"} {
		if _, err := parseAckLine(bad); err == nil {
			t.Errorf("parseAckLine(%q) succeeded, want an error", bad)
		}
	}
}

func TestAckTrackerSignalsHigherTerm(t *testing.T) {
	l := newAckTracker()
	seen := l.watchForNewTerm(1, 5)
	at := time.Unix(100, 0)

	// Neither acknowledgment may trigger the watch: the first has the old term, and the second is
	// for another partition.
	l.add(appendAck{partition: 1, recordCount: 1, term: 5, fsyncedReplicas: 2}, at)
	l.add(appendAck{partition: 0, recordCount: 1, term: 9, fsyncedReplicas: 2}, at)

	select {
	case <-seen:
		t.Fatal("watchForNewTerm fired for an ack from another partition or the old term")
	default:
	}

	l.add(appendAck{partition: 1, recordCount: 1, term: 6, fsyncedReplicas: 2}, at.Add(time.Second))
	l.add(appendAck{partition: 1, recordCount: 1, term: 6, fsyncedReplicas: 2}, at.Add(2*time.Second))
	if got := <-seen; !got.Equal(at.Add(time.Second)) {
		t.Errorf("watchForNewTerm reported time %v, want %v (first ack of the new term)", got, at.Add(time.Second))
	}
}

func TestAckTrackerChecksCountAndQuorum(t *testing.T) {
	for _, c := range []struct {
		lines string
		fails bool
	}{
		{"0\t0\t3\t1\t2\t2\n0\t3\t2\t1\t3\t3\n", false},
		{"0\t0\t3\t1\t2\t2\n", true},
		{"0\t0\t3\t1\t2\t2\n0\t3\t3\t1\t3\t3\n", true},
		{"0\t0\t5\t1\t2\t1\n", true},
	} {
		l := newAckTracker()
		if err := l.readAll(strings.NewReader(c.lines)); err != nil {
			t.Fatal(err)
		}
		if err := l.checkCountAndQuorum(5); (err != nil) != c.fails {
			t.Errorf("checkCountAndQuorum(5) after acks %q = %v, want an error: %t", c.lines, err, c.fails)
		}
	}

	if err := newAckTracker().readAll(strings.NewReader("appended 5 records\n")); err == nil {
		t.Error("readAll succeeded on a line that is not an ack, want an error")
	}
}

func TestReadRecordsRejectsOffsetGaps(t *testing.T) {
	values, err := readConsecutiveRecords(strings.NewReader("0\t\tone\n1\t\t\n2\t\tt\two\n3\t\tno end"))
	want := [][]byte{[]byte("one"), {}, []byte("t\two"), []byte("no end")}
	if err != nil || !slices.EqualFunc(values, want, bytes.Equal) {
		t.Errorf("readConsecutiveRecords = %q, %v, want %q", values, err, want)
	}

	for _, bad := range []string{"1\t\tx\n", "0\t\tx\n0\t\tx\n", "0\t\tx\n2\t\ty\n", "0 x\n"} {
		if _, err := readConsecutiveRecords(strings.NewReader(bad)); err == nil {
			t.Errorf("readConsecutiveRecords(%q) succeeded, want an error", bad)
		}
	}
}

func TestCheckSameElementsFindsDifferences(t *testing.T) {
	lines := func(s string) [][]byte { return bytes.Split([]byte(s), []byte(" ")) }
	if err := checkSameElements(lines("a b b c"), lines("b c a b")); err != nil {
		t.Error(err)
	}

	for _, got := range []string{"a b c", "a b b b c", "a b b d", "a a b c", "a b b c c"} {
		if err := checkSameElements(lines("a b b c"), lines(got)); err == nil {
			t.Errorf("checkSameElements(%q, %q) succeeded, want an error", "a b b c", got)
		}
	}
}

func TestWriteInputWritesWholeLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "input")
	in, err := writeInput(t.Context(), path, 1000)
	if err != nil {
		t.Fatal(err)
	}

	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	if in.lines != 1000 || bytes.Count(data, []byte("\n")) != 1000 || !bytes.HasSuffix(data, []byte("\n")) ||
		in.bytes != int64(len(data)) {
		t.Errorf("writeInput(1000) = %+v for a file of %d bytes, want 1000 complete lines and the file's size",
			in, len(data))
	}
}

func TestMedianOfEvenAndOddCount(t *testing.T) {
	if m := median([]time.Duration{1, 2, 4, 100}); m != 3 {
		t.Errorf("median(1, 2, 4, 100) = %d, want 3", m)
	}
	if m := median([]time.Duration{1, 2, 4}); m != 2 {
		t.Errorf("median(1, 2, 4) = %d, want 2", m)
	}
}

func TestLastLineHandlesCarriageReturns(t *testing.T) {
	if got := lastLine("10 records\r20 records\rappended 30 records\n"); got != "appended 30 records" {
		t.Errorf("lastLine = %q, want \"appended 30 records\"", got)
	}
}
