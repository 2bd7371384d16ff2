package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// endlessReader returns lines forever, and calls onHundredthRead on the 100th Read.
type endlessReader struct {
	t               *testing.T
	readCount       int
	onHundredthRead func()
}

func (e *endlessReader) Read(p []byte) (int, error) {
	e.readCount++
	if e.readCount == 100 {
		e.onHundredthRead()
	}

	testkit.AdvanceClock(e.t, 10*time.Millisecond)
	return copy(p, "line\n"), nil
}

// An unacknowledged record can reappear when the topic is undeleted.
func TestAppendReportsDeletedTopic(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 3)
		c.cluster.CreateTopic("t", 2)
		c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			if call.Partition == 1 { // keep this append in flight until the command ends
				return clienttest.SwallowedReply
			}
			return clienttest.None
		})

		stdin := &endlessReader{t: t, onHundredthRead: func() { c.cluster.DeleteTopic("t") }}
		r := c.run(stdin, "append", "t", "--batch-bytes", "20")
		if r.exitCode != cli.ExitOutcomeUnknown || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") {
			t.Errorf("append during topic deletion = %+v, want ExitOutcomeUnknown with UNKNOWN_TOPIC", r)
		}
	})
}

// The outcome is known if no other batch is in flight when one fails. The command does not wait for
// those, so the input has only one line after the deletion.
func TestAppendToDeletedTopicFails(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 3)
		c.cluster.CreateTopic("t", 32)

		lines := &endlessReader{t: t, onHundredthRead: func() {
			testkit.AdvanceClock(t, time.Second) // the earlier lines are acknowledged
			c.cluster.DeleteTopic("t")
		}}
		r := c.run(io.LimitReader(lines, int64(100*len("line\n"))), "append", "t", "--batch-bytes", "20")
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") {
			t.Errorf("append during topic deletion = %+v, want ExitFailed with UNKNOWN_TOPIC", r)
		}
	})
}
