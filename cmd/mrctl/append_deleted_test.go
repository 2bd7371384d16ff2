package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// endlessReader returns lines forever, and calls onHundredthRead on the 100th Read.
type endlessReader struct {
	readCount       int
	onHundredthRead func()
}

func (e *endlessReader) Read(p []byte) (int, error) {
	if e.readCount++; e.readCount == 100 {
		e.onHundredthRead()
	}
	return copy(p, "line\n"), nil
}

func TestAppendReportsDeletedTopic(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.cluster.CreateTopic("t", 2)
	c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
		if call.Partition == 1 { // keep this append in flight until the command ends
			return clienttest.SwallowedReply
		}
		return clienttest.None
	})
	stdin := &endlessReader{onHundredthRead: func() { c.cluster.DeleteTopic("t") }}
	if r := c.run(stdin, "append", "t", "--batch-bytes", "20"); r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") || strings.Contains(r.stderr, "closed") {
		t.Errorf("append during topic deletion = %+v, want ExitFailed with UNKNOWN_TOPIC and no 'closed' error", r)
	}
}
