package rebalancing

import (
	"math/rand/v2"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Operator simulates a human operator during fault injection. It pauses and resumes rebalancing,
// overrides automatic replica moves, and unpins partitions (allows rebalancing to move them again).
type Operator struct {
	Cluster Cluster
	Rand    *rand.Rand
}

func (o Operator) afterRandomDelay(d time.Duration, f func(*metadata.State)) {
	o.Cluster.After(time.Duration(o.Rand.Int64N(int64(d))), func() {
		if o.Cluster.InjectsFaults() {
			f(o.Cluster.Metadata())
		}
	})
}

// Start makes the operator act at random intervals until the faults stop. If rebalancing is off,
// the operator turns it on. Otherwise it either turns rebalancing off or unpins partitions.
func (o Operator) Start() {
	o.afterRandomDelay(2*time.Second, func(meta *metadata.State) {
		switch {
		case meta == nil:
		case !meta.RebalancingEnabled():
			o.SetRebalancing(true)
		case o.Rand.IntN(6) == 0:
			o.SetRebalancing(false)
		case meta.TopicCount() > 0:
			topic := slices.Collect(meta.Topics())[o.Rand.IntN(meta.TopicCount())]
			unpin := &metav1.UnpinPartitions{TopicId: topic.GetTopicId()}
			if o.Rand.IntN(2) == 0 {
				unpin.Partition = new(uint32(o.Rand.IntN(len(topic.GetPartitions()))))
			}
			o.Cluster.Propose(&metav1.Command{Command: &metav1.Command_UnpinPartitions{UnpinPartitions: unpin}})
		}
		o.Start()
	})
}

// SetRebalancing proposes to turn rebalancing on or off.
func (o Operator) SetRebalancing(enabled bool) {
	o.Cluster.Propose(&metav1.Command{
		Command: &metav1.Command_SetRebalancing{SetRebalancing: &metav1.SetRebalancing{Enabled: enabled}},
	})
}

// MaybeInterfereWithMove sometimes reacts to a proposed automatic replica move, as an operator
// might. It either pauses rebalancing, or reassigns the same Raft group to random nodes. The
// reassignment is an ordinary one, without the flag that forces it to replace a move in progress.
func (o Operator) MaybeInterfereWithMove(automatic *metav1.SetTarget) {
	if raftcore.GroupID(automatic.GetGroupId()) == raftcore.MetadataGroup || o.Rand.IntN(5) > 0 {
		return
	}

	o.afterRandomDelay(time.Second, func(meta *metadata.State) {
		if meta == nil || len(meta.Nodes()) < len(automatic.GetVoters()) || o.Rand.IntN(4) == 0 {
			o.SetRebalancing(false)
			return
		}

		t := &metav1.SetTarget{GroupId: automatic.GetGroupId(), Ordered: true}
		for _, i := range o.Rand.Perm(len(meta.Nodes()))[:len(automatic.GetVoters())] {
			t.Voters = append(t.Voters, meta.Nodes()[i].GetNodeId())
		}
		o.Cluster.Propose(&metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}})
	})
}
