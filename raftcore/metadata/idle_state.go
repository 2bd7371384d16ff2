package metadata

import (
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Two kinds of metadata expire, because clients create them in passing:
//
//   - A queue that a consumer created, once it has had no topic for one undelete period.
//   - A blocked topic name, once no request for it has failed for AutoCreateBlockMillis.
//
// Commands carry no time, so a first ExpireIdleState command dates the item, and a later one deletes it.

// AutoCreateBlockMillis is how long a topic name stays blocked.
const AutoCreateBlockMillis = 30 * 24 * 60 * 60_000

type expiryStep int

const (
	keepItem expiryStep = iota
	dateItem
	deleteItem
)

func nextExpiryStep(idleSinceMillis, periodMillis, nowMillis int64) expiryStep {
	switch {
	case idleSinceMillis == 0:
		return dateItem
	case nowMillis-idleSinceMillis >= periodMillis:
		return deleteItem
	}
	return keepItem
}

func (s *State) queueExpiryStep(g *ShareGroup, nowMillis int64) expiryStep {
	if !g.GetIsFromConsumer() || len(g.GetSubscriptions()) > 0 {
		return keepItem
	}
	return nextExpiryStep(g.GetIdleSinceMs(), s.KeepDeletedMillis(), nowMillis)
}

func blockExpiryStep(block *metav1.AutoCreateBlock, nowMillis int64) expiryStep {
	if block.GetReason() == MirrorNameReserved {
		return keepItem
	}
	return nextExpiryStep(block.GetIdleSinceMs(), AutoCreateBlockMillis, nowMillis)
}

// HasExpiringState reports whether the metadata may have something that expires.
func (s *State) HasExpiringState() bool {
	return len(s.deletedTopics)+len(s.ShareGroups())+len(s.autoCreateBlocks.Listed) > 0 || s.autoCreateBlocks.Overflowed
}

// HasIdleStateDue reports whether an ExpireIdleState command with the given time would change anything.
func (s *State) HasIdleStateDue(nowMillis int64) bool {
	return s.Version().Has(raftcore.FeatureIdleExpiry) && (slices.ContainsFunc(s.ShareGroups(),
		func(g *ShareGroup) bool { return s.queueExpiryStep(g, nowMillis) != keepItem }) ||
		slices.ContainsFunc(s.autoCreateBlocks.records(),
			func(block *metav1.AutoCreateBlock) bool { return blockExpiryStep(block, nowMillis) != keepItem }))
}

func (t *machineState) expireIdleState(
	nowMillis int64, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureIdleExpiry) || nowMillis <= 0 {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	t.expireQueues(nowMillis, b)
	t.expireAutoCreateBlocks(nowMillis, b)
	return raftcore.Outcome{}
}

func (t *machineState) expireQueues(nowMillis int64, b *store.Batch) {
	var kept []*ShareGroup
	for _, g := range t.state.ShareGroups() {
		switch t.state.queueExpiryStep(g, nowMillis) {
		case deleteItem:
			b.Delete(t.storeKey(shareGroupKeySpace, []byte(g.GetName())))
			continue
		case dateItem:
			g = &ShareGroup{proto.CloneOf(g.ShareGroup), g.Config}
			g.IdleSinceMs = nowMillis
			putProtoMessage(b, t.storeKey(shareGroupKeySpace, []byte(g.GetName())), g.ShareGroup)
		}
		kept = append(kept, g)
	}
	t.state = withShareGroups(t.state, kept)
}

func (t *machineState) expireAutoCreateBlocks(nowMillis int64, b *store.Batch) {
	var kept AutoCreateBlocks
	for _, block := range t.state.autoCreateBlocks.records() {
		switch blockExpiryStep(block, nowMillis) {
		case deleteItem:
			b.Delete(t.autoCreateBlockKey(block.GetName()))
			continue
		case dateItem:
			block = &metav1.AutoCreateBlock{Name: block.GetName(), Reason: block.GetReason(), IdleSinceMs: nowMillis}
			putProtoMessage(b, t.autoCreateBlockKey(block.GetName()), block)
		}
		kept.addRecord(block)
	}
	t.state = withAutoCreateBlocks(t.state, kept)
}
