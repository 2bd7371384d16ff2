package tiered

import (
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// Checker checks the content of a Bucket against the committed state of the partitions.
type Checker struct {
	*Bucket
	// deleteDelayMin is the least true time between the expiry or purge of an object and its deletion.
	deleteDelayMin time.Duration

	partitions map[partitionID]*Partition
	topicIDs   []uint64
	purgedAt   map[uint64]time.Duration // by topic ID
}

type partitionID struct {
	topic uint64
	index int
}

// NewChecker returns a checker without partitions.
func NewChecker(b *Bucket, deleteDelayMin time.Duration) *Checker {
	return &Checker{
		Bucket: b, deleteDelayMin: deleteDelayMin,
		partitions: map[partitionID]*Partition{}, purgedAt: map[uint64]time.Duration{},
	}
}

// OnMetadata must be called with each committed state of the metadata.
func (c *Checker) OnMetadata(meta *metadata.State) {
	for _, id := range c.topicIDs {
		_, isKnown := meta.Known(id)
		if _, wasPurged := c.purgedAt[id]; !isKnown && !wasPurged {
			c.purgedAt[id] = c.Now()
		}
	}
}

// checkCommit checks an object whose records the replicas are about to delete.
func (c *Checker) checkCommit(p *Partition, name string) {
	c.CountEvent(Offloaded)
	c.Logf("%s is committed", name)

	_, isPurged := c.purgedAt[p.id.topic]
	if o := c.objects[name]; !isPurged && (o == nil || o.content == nil || o.isDoomed) {
		c.Failf("a lost object is committed", "%s", name)
	}
}

// CheckDelete implements Client.CheckDelete for the nodes from before any disaster recovery.
func (c *Checker) CheckDelete(name string, id ObjectID) {
	p := c.partitions[partitionID{id.Topic, id.Partition}]
	purgedAt, isPurged := c.purgedAt[id.Topic]
	expiredAt, isExpired := p.expiredAt[name]
	waited := func(since time.Duration) bool { return c.Now()-since >= c.deleteDelayMin }

	switch {
	case isPurged && waited(purgedAt):
		c.CountEvent(PurgedObjectDeleted)
	case isPurged && p.isListed(name):
		c.Failf("an object is deleted while a reader can need it", "%s; its topic was purged only at %v",
			name, purgedAt)
	case p.isListed(name):
		c.Failf("a retained object is deleted", "%s; the log starts at %d", name, p.state.LogStart)
	case isExpired && !waited(expiredAt) && !p.HadWrongClock():
		c.Failf("an object is deleted while a reader can need it", "%s expired only at %v", name, expiredAt)
	case isExpired:
		c.CountEvent(ExpiredObjectDeleted)
	case p.mayCommit(id):
		c.Failf("an object is deleted that can still be committed", "%s; the objects end at %d",
			name, p.state.Remote.End)
	default:
		c.CountEvent(OrphanDeleted)
	}
}

// DescribeGarbage describes an object that is neither listed nor can be committed, or returns "".
//
// It tolerates an object that arrived after the last listing of a finished sweep. That takes a delay
// of a day in production, but only of seconds here.
func (c *Checker) DescribeGarbage(meta *metadata.State) string {
	if purged := meta.PurgedTopics(); len(purged) > 0 {
		return fmt.Sprintf("the objects of purged topics are not deleted: %v", purged)
	}

	for _, name := range c.sortedNames() {
		id, hasRecords := parseName(name)
		o := c.objects[name]
		if !hasRecords || o.content == nil {
			continue
		}

		p := c.partitions[partitionID{id.Topic, id.Partition}]
		prefix := tiering.PartitionPrefix(id.Topic, id.Partition)
		isSwept := p.state.Remote.Mark == partition.SweepMark{LogStart: p.state.LogStart, RemoteEnd: p.state.Remote.End}
		if _, isPurged := c.purgedAt[id.Topic]; isPurged {
			prefix, isSwept = tiering.TopicPrefix(id.Topic), true
		} else if p.isListed(name) || p.mayCommit(id) {
			continue
		}

		if asOf, wasListed := c.listedAsOf[prefix]; !isSwept || !wasListed || o.storedAt <= asOf {
			return fmt.Sprintf("the bucket keeps %s, of a partition with %+v", name, p.state)
		}
	}
	return ""
}

// mayCommit reports whether an Offload of an object can still be accepted.
func (p *Partition) mayCommit(id ObjectID) bool {
	return id.From >= p.state.Remote.End && id.To > p.state.LogStart
}

func (p *Partition) isListed(name string) bool {
	for _, o := range p.listed {
		if o.name == name {
			return true
		}
	}
	return false
}

type listedObject struct {
	name string
	to   raftcore.Offset
}
