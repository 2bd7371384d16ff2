package kubernetes

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// fakeDrain returns a fixed progress for every node, and records whether it was asked.
type fakeDrain struct {
	done   bool
	err    error
	called bool
}

func (f *fakeDrain) DrainNode(context.Context, uint64, bool) (*multiraftv1.DrainNodeResponse, error) {
	f.called = true
	return &multiraftv1.DrainNodeResponse{Done: f.done}, f.err
}

func TestScaleDownNeedsDrainedNodes(t *testing.T) {
	const departing = "log-4.log-peers:7080"
	for name, c := range map[string]struct {
		addr           string
		down, draining bool
		drain          fakeDrain
		want           string // part of the only problem, or empty for none
	}{
		"pod stays":           {addr: "log-3.log-peers:7080"},
		"other StatefulSet":   {addr: "log-more-4.log-peers:7080"},
		"other release":       {addr: "log-4.other-peers:7080"},
		"outside Kubernetes":  {addr: "192.0.2.4:7080"},
		"not drained":         {addr: departing, want: "node 7 is not drained; run mrctl node drain 7"},
		"two digits":          {addr: "log-10.log-peers:7080", want: "pod log-10"},
		"down":                {addr: departing, down: true, want: "mrctl node remove 7 --force"},
		"drained":             {addr: departing, draining: true, drain: fakeDrain{done: true}},
		"drained and stopped": {addr: departing, down: true, draining: true, drain: fakeDrain{done: true}},
		"draining":            {addr: departing, draining: true, want: "is still draining"},
		"no progress":         {addr: departing, draining: true, drain: fakeDrain{err: io.EOF}, want: "(EOF)"},
	} {
		node := &multiraftv1.NodeInfo{NodeId: 7, PeerAddr: c.addr, Alive: !c.down, Draining: c.draining}
		target := scaleTarget{setName: "log", pods: 3}
		got := strings.Join(target.findUndrainedNodes(t.Context(), &c.drain, []*multiraftv1.NodeInfo{node}), "\n")
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("findUndrainedNodes(%s) = %q, want %q", name, got, c.want)
		}
		if c.drain.called && !c.draining {
			t.Errorf("findUndrainedNodes(%s) started a drain, want no change", name)
		}
	}
}

func TestScaleDownWithoutCluster(t *testing.T) {
	dial := func(_ context.Context, _, addr string) (net.Conn, error) {
		if addr != "log-4.log-peers:7070" {
			return nil, errors.New("no such host")
		}
		conn, other := net.Pipe()
		return conn, other.Close()
	}

	for pods, want := range map[int]int{1: 1, 3: 1, 4: 0} {
		if got := (scaleTarget{setName: "log", pods: pods}).checkWithoutCluster(t.Context(), dial); len(got) != want {
			t.Errorf("checkWithoutCluster(%d pods) while only pod 4 runs = %q, want %d problems",
				pods, got, want)
		}
	}
}
