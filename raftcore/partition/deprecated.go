package partition

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// AppendTo appends t to dst in the legacy form, which every cluster version accepts.
//
// Deprecated: Use [Truncation.Command] and [Command.AppendTo].
func (t Truncation) AppendTo(dst []byte) []byte { return t.Command().appendLegacy(dst) }

// RaftEntrySource is an [EntrySource] without the hint.
//
// Deprecated: Use [EntrySource].
type RaftEntrySource func(i raftcore.Index) (raftcore.Position, []byte, error)

// Truncation is like [Retention.PlanTruncation].
//
// Deprecated: Use [Retention.PlanTruncation].
func (r Retention) Truncation(
	v store.View, prefix []byte, src RaftEntrySource, nowMillis int64,
) (Truncation, bool, error) {
	ignoringHint := func(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) { return src(i) }
	return r.PlanTruncation(v, prefix, ignoringHint, nowMillis)
}
