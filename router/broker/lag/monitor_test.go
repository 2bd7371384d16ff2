package lag

import (
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// fakeTwoReplicaCluster is a fake LocalNode and Cluster for one partition. Node 1, the local node,
// is the leader, and node 2 is a follower.
type fakeTwoReplicaCluster struct {
	LocalNode
	Cluster
}

func (fakeTwoReplicaCluster) Node() raftcore.NodeID        { return 1 }
func (fakeTwoReplicaCluster) Table() *dispatch.Table       { return nil }
func (fakeTwoReplicaCluster) Liveness() *dispatch.Liveness { return nil }

func (fakeTwoReplicaCluster) Leader(raftcore.GroupID) dispatch.Leader {
	return dispatch.Leader{Node: 1}
}

func (fakeTwoReplicaCluster) ReplicaNodes(*dispatch.Table, raftcore.GroupID) []raftcore.NodeID {
	return []raftcore.NodeID{1, 2}
}

// The monitor must query the followers if the leader has seen no recent fetch from a consumer. The
// consumer may have been redirected to a follower.
func TestMonitorQueriesFollowersIfNoRecentFetch(t *testing.T) {
	mon := NewMonitor(NewTracker(0), fakeTwoReplicaCluster{}, fakeTwoReplicaCluster{}, nil)
	// order does not matter
	for sinceLastFetch, want := range map[time.Duration]int{-1: 1, time.Second: 0, defaultMeasurementInterval: 1} {
		m := &Measurement{
			query:          &multiraftv1.LagQuestion{MemberId: "m"},
			LeaderResponse: &multiraftv1.LagAnswer{End: new(int64(1))},
			SinceLastFetch: sinceLastFetch,
		}

		if got := len(mon.queriesForFollowers([]*Measurement{m})[2]); got != want {
			t.Errorf("%v since the leader's last fetch: %d queries for the follower, want %d",
				sinceLastFetch, got, want)
		}
	}
}
