package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	// probedObjectsMax is how many objects one check reads a part of.
	probedObjectsMax = 3
	// lostObjectsMax bounds the memory for lost objects.
	lostObjectsMax = 100
)

// lostObject is an object with retained records that was missing or corrupt when it was last read.
type lostObject struct {
	*multiraftv1.RemoteObject
	section int // the first section that failed
}

// lostObjects forgets the objects that are no longer retained, and returns the others by name.
func (m *Monitor) lostObjects() []lostObject {
	m.mu.Lock()
	defer m.mu.Unlock()

	maps.DeleteFunc(m.lostByName, func(_ string, o lostObject) bool {
		h, ok := m.deps.Backend.Table().Replica(raftcore.GroupID(o.GetGroupId()))
		return !ok || h.Status.Load() != nil && int64(h.Status.Load().LogStart) >= o.GetEndOffset()
	})
	return slices.SortedFunc(maps.Values(m.lostByName),
		func(a, b lostObject) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

func objectToAPI(o *partition.RemoteObject, g raftcore.GroupID, problem string) *multiraftv1.RemoteObject {
	return &multiraftv1.RemoteObject{
		Name: o.Name, GroupId: uint64(g), FirstOffset: int64(o.From), EndOffset: int64(o.To()), Problem: problem,
	}
}

type sectionRef struct {
	object  *partition.RemoteObject
	section int
}

// Section implements partition.SectionSource. It records a failure as a lost object, or as the node's
// problem. Kafka clients only retry, so nothing else would show the cause.
func (m *Monitor) Section(o *partition.RemoteObject, i int) ([]byte, error) {
	data, err := m.storage.Section(o, i)
	if err == nil {
		m.forgetLoss(o, i)
		return data, nil
	}

	if tiering.IsLost(err) {
		// In a wrong, copied or unmounted bucket, intact objects seem to be lost.
		checkBucket := m.storage.CheckShared
		if m.isLost(o.Name) {
			checkBucket = m.storage.CheckUpload
		}

		bucketErr := checkBucket()
		if bucketErr == nil {
			m.recordLoss(o, i, err)
			return nil, err
		}
		err = fmt.Errorf("read the object %s: %w", o.Name, bucketErr)
	}

	if !errors.Is(err, context.Canceled) { // the node is stopping
		m.mu.Lock()
		m.failedRead = &sectionRef{o, i}
		m.mu.Unlock()
		m.recordProblem(&m.problem, err)
	}
	return nil, err
}

// repeatFailedRead returns nil if the read now succeeds, or its object is lost or no longer retained.
func (m *Monitor) repeatFailedRead() error {
	m.mu.Lock()
	failed := m.failedRead
	m.failedRead = nil
	m.mu.Unlock()
	if failed == nil {
		return nil
	}

	_, _, g := m.partitionOf(failed.object)
	if h, ok := m.deps.Backend.Table().Replica(g); ok && g != 0 {
		return m.probe(h, failed.object.From, failed.section)
	}
	return nil
}

// partitionOf returns a Raft group of 0 if the object's topic no longer exists.
func (m *Monitor) partitionOf(o *partition.RemoteObject) (topicName string, index int, g raftcore.GroupID) {
	topicID, index, ok := tiering.PartitionOfObject(o.Name)
	topic, _ := m.storage.Metadata().Topic(topicID)
	if !ok || index >= len(topic.GetPartitions()) {
		return "", 0, 0
	}
	return topic.GetName(), index, raftcore.GroupID(topic.GetPartitions()[index].GetGroupId())
}

func (m *Monitor) forgetLoss(o *partition.RemoteObject, section int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lostByName[o.Name].section == section {
		delete(m.lostByName, o.Name)
	}
}

func (m *Monitor) recordLoss(o *partition.RemoteObject, section int, cause error) {
	topic, index, g := m.partitionOf(o)
	if g == 0 {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if _, isKnown := m.lostByName[o.Name]; isKnown || len(m.lostByName) == lostObjectsMax {
		return
	}

	m.lostByName[o.Name] = lostObject{objectToAPI(o, g, cause.Error()), section}
	m.deps.Config.Logger.Error("an object of tiered storage is lost; run mrctl cluster health",
		"topic", topic, "partition", index, "err", cause)
}

// probeObjects reads the lost objects again, because an operator may have restored them. In a few
// partitions that this node leads, it also reads a random object, and the oldest one, which a lifecycle
// rule would delete first.
func (m *Monitor) probeObjects() error {
	if err := m.repeatFailedRead(); err != nil {
		return err
	}

	table := m.deps.Backend.Table()
	for _, lost := range m.lostObjects() {
		if h, ok := table.Replica(raftcore.GroupID(lost.GetGroupId())); ok {
			if err := m.probe(h, raftcore.Offset(lost.GetFirstOffset()), lost.section); err != nil {
				return err
			}
		}
	}

	if err := m.syncLossMarkers(); err != nil {
		return err
	}

	groups := slices.DeleteFunc(slices.Clone(table.Groups()), func(g raftcore.GroupID) bool {
		h, _ := table.Replica(g)
		s := h.Status.Load()
		return s == nil || s.Leader != m.storage.Node || s.Tiering.End <= s.LogStart
	})
	for _, i := range rand.Perm(len(groups))[:min(len(groups), probedObjectsMax)] {
		h, _ := table.Replica(groups[i])
		s := h.Status.Load()
		random := s.LogStart + rand.N(max(1, s.Tiering.End-s.LogStart))
		if err := errors.Join(m.probe(h, s.LogStart, 0), m.probe(h, random, 0)); err != nil {
			return err
		}
	}
	return nil
}

// probe reads a section of the first object that ends after offset. A lost object is not an error.
func (m *Monitor) probe(h *dispatch.ReplicaHandle, offset raftcore.Offset, section int) error {
	object, err := firstObjectAfter(m.logs, h, offset)
	if err != nil || object == nil || section >= len(object.Sections) {
		return err
	}
	return m.probeSection(object, section)
}

// probeSection records a lost object, which is not an error.
func (m *Monitor) probeSection(object *partition.RemoteObject, section int) error {
	if _, err := m.Section(object, section); !tiering.IsLost(err) {
		return err
	}
	return nil
}

// firstObjectAfter returns the first listed object that ends after offset and the log start, or nil.
func firstObjectAfter(
	logs PartitionLogs, h *dispatch.ReplicaHandle, offset raftcore.Offset,
) (found *partition.RemoteObject, err error) {
	err = logs.WithStoreView(h, func(v store.View, prefix []byte, _ uint64) error {
		summary, err := partition.LoadSummary(v, prefix)
		if err != nil {
			return err
		}

		offset = max(offset, summary.LogStart)
		return partition.ScanRemoteObjects(v, prefix, offset, func(o *partition.RemoteObject) bool {
			found = o
			return false
		})
	})
	return found, err
}
