package recovery

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Report is what is left on the disk of one node, as far as the others have to know it.
type Report struct {
	Format    int             `json:"format"`
	Cluster   string          `json:"cluster"`
	Node      raftcore.NodeID `json:"node"`
	Store     string          `json:"store"`
	Start     uint64          `json:"start"` // how often the node had started
	Recovery  Number          `json:"recovery,omitempty"`
	Replicas  []Replica       `json:"replicas"`            // by group
	Damaged   []Replica       `json:"damaged,omitempty"`   // that never run again
	Metadata  *Metadata       `json:"metadata,omitempty"`  // as this node has them; absent = it never had any
	Positions []Position      `json:"positions,omitempty"` // that are not below what this node knows to be committed
}

const reportFormat = 1

// Replica is what is left of a group on one node.
type Replica struct {
	Group   raftcore.GroupID       `json:"group"`
	Replica raftcore.ReplicaID     `json:"replica"`
	Term    uint64                 `json:"term"`      // the latest that it has seen
	Last    raftcore.Index         `json:"last"`      // the end of its log
	LastOf  uint64                 `json:"last_term"` // the term there
	Voters  [][]raftcore.ReplicaID `json:"voters"`    // of each membership that is in force, or may be
	Sure    raftcore.Offset        `json:"sure"`      // everything below is committed, as it knows
	End     raftcore.Offset        `json:"end"`       // of its records
}

// newer says whether the log of r goes further than that of o.
func (r *Replica) newer(o *Replica) bool {
	return r.LastOf > o.LastOf || r.LastOf == o.LastOf && r.Last > o.Last
}

// Metadata are the nodes and partitions of a cluster.
type Metadata struct {
	Nodes      []Node      `json:"nodes"`
	Partitions []Partition `json:"partitions"` // by group; the coordinators of consumer groups among them
}

// Node is a member of the cluster, and where it was.
type Node struct {
	ID     raftcore.NodeID `json:"id"`
	Peer   string          `json:"peer"`
	Client string          `json:"client"`
}

// Partition is a group and its place in a topic.
type Partition struct {
	Group       raftcore.GroupID     `json:"group"`
	Topic       uint64               `json:"topic,omitempty"` // 0 = it is a coordinator of consumer groups
	Name        string               `json:"name"`            // of the topic
	Number      uint32               `json:"number"`
	Begin       raftcore.Offset      `json:"begin,omitempty"` // of its first record
	Placed      []raftcore.ReplicaID `json:"placed"`          // replicas that were not ordered deleted
	NextReplica raftcore.ReplicaID   `json:"next_replica"`
}

// String names the partition for people.
func (p *Partition) String() string {
	switch {
	case p.Group == raftcore.MetadataGroup:
		return "the metadata"
	case p.Topic == 0:
		return fmt.Sprintf("consumer group coordinator %d", p.Number)
	}
	return fmt.Sprintf("topic %s partition %d", p.Name, p.Number)
}

// Position is how far a consumer group has come in a partition, as its coordinator has it.
type Position struct {
	Coordinator raftcore.GroupID `json:"coordinator"`
	Consumers   string           `json:"consumers"`
	Group       raftcore.GroupID `json:"group"` // of the partition
	Offset      raftcore.Offset  `json:"offset"`
	Note        string           `json:"note,omitempty"` // that the client has left with it
}

// Number tells recoveries apart: a count, and behind it a digest of what was decided by. 0 = there was none.
type Number uint64

const digestBits = 32

// Count is the how many-th recovery it was.
func (n Number) Count() uint64 { return uint64(n) >> digestBits }

// String is what people compare.
func (n Number) String() string { return fmt.Sprintf("%d-%08x", n.Count(), uint32(n)) }
