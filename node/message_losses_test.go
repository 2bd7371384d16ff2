package node

import (
	"testing"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/transport"
)

func TestMessageLossesCountsEveryCause(t *testing.T) {
	t.Parallel()
	network := transport.NewInprocNetwork(func(time.Duration, func()) {}, func(uint64) uint64 { return 0 })
	tr := network.Attach(transport.Identity{NodeID: 1}, nil)
	network.CutLink(1, 9)
	c := network.Counters()

	for cause, lose := range map[string]func(){
		"dropped control message": func() { tr.SendControl(9, &raftv1.Control{}) },
		"dropped report":          func() { tr.SendNodeReport(9, &raftv1.NodeReport{}) },
		"replaced report":         func() { c.NodeReportsCoalesced.Add(1) },
		"lost connection":         func() { c.ConnectionsLost.Add(1) },
		"failed connection":       func() { c.ConnectFailures.Add(1) },
		"restored connection":     func() { c.ConnectionsOpened.Add(1) },
	} {
		before := countMessageLosses(c)
		lose()
		if got := countMessageLosses(c); got == before {
			t.Errorf("countMessageLosses() after a %s = %d, want a change", cause, got)
		}
	}

	before := countMessageLosses(c)
	c.ControlMessagesSent.Add(1)
	if got := countMessageLosses(c); got != before {
		t.Errorf("countMessageLosses() after a sent message = %d, want %d", got, before)
	}
}
