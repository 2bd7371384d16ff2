package main

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// fakeStderr blocks all writes until its unblock channel is closed. After that, the first
// failuresLeft writes fail, as on a pipe without a reader.
type fakeStderr struct {
	unblock           chan struct{}
	dropNoticeWritten chan struct{} // closed when the dropped-lines notice is written
	failuresLeft      int
	text              bytes.Buffer
}

func newFakeStderr(failingWrites int) *fakeStderr {
	return &fakeStderr{
		unblock:           make(chan struct{}),
		dropNoticeWritten: make(chan struct{}),
		failuresLeft:      failingWrites,
	}
}

func (v *fakeStderr) Write(p []byte) (int, error) {
	<-v.unblock
	if v.failuresLeft > 0 {
		v.failuresLeft--
		return 0, errors.New("broken pipe")
	}

	v.text.Write(p)
	if bytes.Contains(p, []byte(droppedLinesMessage)) {
		close(v.dropNoticeWritten)
	}
	return len(p), nil
}

func (v *fakeStderr) lines() []string { return strings.Split(strings.TrimSpace(v.text.String()), "\n") }

func TestStderrQueueReportsDroppedLines(t *testing.T) {
	v := newFakeStderr(0)
	q := newStderrQueue(v)
	logger, problems := newLogger(q, "error", "json")
	if len(problems) > 0 {
		t.Fatalf("newLogger() reported %v, want no problems", problems)
	}

	padding := strings.Repeat("x", 1000)
	lines := 0
	for ; droppedLinesCounter(q)() < 3; lines++ {
		logger.Error("line", "n", lines, "padding", padding)
	}

	if most := stderrQueueBytesMax / len(padding); lines < most/2 || lines > most {
		t.Errorf("logged %d lines before the queue had dropped 3, want %d to %d", lines, most/2, most)
	}

	close(v.unblock)
	<-v.dropNoticeWritten
	logger.Error("line", "n", lines)
	q.close(e2eTimeout)

	all := v.lines()
	if len(all) != lines-3+2 {
		t.Fatalf("the queue wrote %d lines, want %d plus the drop notice and the final line", len(all), lines-3)
	}
	if notice := all[len(all)-2]; !strings.HasPrefix(notice, "{") || !strings.Contains(notice, `"lines":3`) {
		t.Errorf("drop notice = %s, want JSON with a count of 3 lines", notice)
	}
	if last := all[len(all)-1]; !strings.Contains(last, fmt.Sprintf(`"n":%d`, lines)) {
		t.Errorf("last line written = %s, want line n=%d, logged after the drop notice", last, lines)
	}
}

func TestStderrQueueResumesAfterWriteError(t *testing.T) {
	// Three writes will fail: "line 0", the notice that a line was dropped, and "line 1".
	v := newFakeStderr(3)
	close(v.unblock)
	q := newStderrQueue(v)
	for i := range 3 {
		fmt.Fprintln(q, "line", i)
	}

	q.close(e2eTimeout)
	all := v.lines()
	if len(all) != 2 || all[0] != "multiraftd: 2 "+droppedLinesMessage || all[1] != "line 2" ||
		droppedLinesCounter(q)() != 2 {
		t.Errorf("after write errors, the queue dropped %d lines and wrote %q, want 2 dropped, "+
			"then the drop notice and 'line 2'", droppedLinesCounter(q)(), all)
	}
}

func TestStderrQueueCloseTimesOut(t *testing.T) {
	v := newFakeStderr(0)
	q := newStderrQueue(v)
	fmt.Fprintln(q, "last words")
	q.close(time.Millisecond)
	fmt.Fprintln(q, "too late")
	if droppedLinesCounter(q)() != 1 {
		t.Errorf("dropped lines after a write to the closed queue = %d, want 1", droppedLinesCounter(q)())
	}

	close(v.unblock)
	<-q.writerDone
}

func TestGRPCLoggerHonorsEnvironment(t *testing.T) {
	for _, test := range []struct{ level, formatter, want string }{
		{"", "", "ERROR: an error: x\n"},
		{"warning", "", "WARNING: a warning\nERROR: an error: x\n"},
		{"INFO", "JSON",
			`{"message":"news","severity":"INFO"}` + "\n" + `{"message":"a warning","severity":"WARNING"}` + "\n" +
				`{"message":"an error: x","severity":"ERROR"}` + "\n"},
		{"none", "", ""},
	} {
		t.Setenv("GRPC_GO_LOG_SEVERITY_LEVEL", test.level)
		t.Setenv("GRPC_GO_LOG_FORMATTER", test.formatter)
		var output bytes.Buffer
		l := newGRPCLogger(&output)
		l.Info("news")
		l.Warning("a warning")
		l.Errorf("an error: %s", "x")
		if got := regexp.MustCompile(`(?m)^[0-9/]+ [0-9:]+ `).ReplaceAllString(output.String(), ""); got != test.want {
			t.Errorf("the gRPC logger with level %q and formatter %q wrote %q, want %q",
				test.level, test.formatter, got, test.want)
		}
	}
}
