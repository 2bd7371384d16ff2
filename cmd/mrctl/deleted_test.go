package main

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// endless is input that calls f at its hundredth read, and never ends.
type endless struct {
	reads int
	f     func()
}

func (e *endless) Read(p []byte) (int, error) {
	if e.reads++; e.reads == 100 {
		e.f()
	}
	return copy(p, "line\n"), nil
}

func TestAnAppendToATopicThatIsDeletedMeanwhileSaysSo(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	c.cluster.CreateTopic("t", 2)
	c.cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
		if call.Partition == 1 { // still on its way when the command ends
			return clienttest.SwallowedReply
		}
		return clienttest.None
	})
	stdin := &endless{f: func() { c.cluster.DeleteTopic("t") }}
	if r := c.run(stdin, "append", "t", "--batch-bytes", "20"); r.code != cli.ExitFailed || !strings.Contains(r.stderr, "UNKNOWN_TOPIC") || strings.Contains(r.stderr, "closed") {
		t.Errorf("%+v", r)
	}
}
