package actors

import (
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Records is a Machine whose records go in the end.
type Records interface {
	Machine
	Bytes() int64              // of the records that are stored
	Discarded() raftcore.Index // the last entry that holds no record any more, by a committed truncation
	// Empty returns the truncation of the entries up to one, none of which holds a record; false while they are few.
	Empty(raftcore.Index) (partition.Truncation, bool)
}

// retentionTicksDefault is how often a leader looks whether records are to go: every ten election timeouts.
const retentionTicksDefault = 100

// shortEntriesBytesMax bounds the entries of one append that a follower takes when its disk is nearly full: what
// frees space is small.
const shortEntriesBytesMax = 4 << 10

// retention proposes to drop the records that a topic's settings do not keep.
type retention struct {
	*member
	appends  *appends
	settings *settings

	retainIn   int              // ticks until the next look
	oldest     partition.Oldest // as of the latest look
	truncating bool             // a truncation is proposed and has no end yet
}

// age proposes the truncation that is due. Only a leader decides, by the clocks of its group's voters; what it decided is an entry
// like any other, so that all replicas drop the same records. One is under way at most, and between two looks lie
// RetentionTicks, so that a partition costs next to nothing while nothing is due.
func (r *retention) age(ticks int) {
	if r.retainIn -= ticks; r.retainIn > 0 {
		return
	}
	r.retainIn = r.cfg.RetentionTicks
	records, ok := r.machine.(Records)
	if !ok || r.leading == 0 || r.truncating || r.cfg.Retention == (partition.Retention{}) {
		return
	}
	t, ok, err := r.truncation(records)
	if err != nil {
		r.noteDamage(err)
		r.cfg.Logger.Error("cannot enforce retention on the partition", "group", r.cfg.Group, "err", err)
		return
	}
	if ok && !r.settings.known() {
		return
	}
	if !ok {
		t, ok = records.Empty(r.beforeRecords(records))
	}
	if !ok {
		return
	}
	r.cfg.Logger.Debug("proposing log truncation for retention", "group", r.cfg.Group, "to", t.To, "discard", t.Discard)
	r.cfg.Counters.Truncations.Add(1)
	r.truncating = true
	r.appends.proposals = append(r.appends.proposals, &Propose{Payload: t.AppendTo(nil), Reply: truncationEnd{r}})
}

func (r *retention) underWay() bool { return r.truncating }

func (r *retention) end() {}

// truncation reads from the store only when something is due, or where the records begin is not known.
func (r *retention) truncation(records Records) (t partition.Truncation, ok bool, err error) {
	start, _ := records.Bounds()
	keep, now := r.keep()
	known := r.oldest.Offset == start && r.oldest.TimeMillis != math.MaxInt64
	if known && !keep.Due(r.oldest, records.Bytes(), now) {
		return t, false, nil
	}
	v, err := r.cfg.Log.View()
	if err != nil {
		return t, false, err
	}
	defer func() {
		if closeErr := v.Close(); err == nil {
			err = closeErr
		}
	}()
	prefix := store.MachinePrefix(r.cfg.Group, r.log.Generation())
	if r.oldest, err = partition.LoadOldest(v, prefix); err != nil {
		return t, false, err
	}
	if r.oldest.Offset != start || !keep.Due(r.oldest, records.Bytes(), now) {
		return t, false, nil // the image may lack the truncation before this one
	}
	return keep.Truncation(v, prefix, now)
}

// keep is what records are to be kept for now. No record is old while the clocks of the voters do not agree.
func (r *retention) keep() (keep partition.Retention, nowMillis int64) {
	t := r.time()
	if keep = r.cfg.Retention.At(t.Millis); !t.Agreed {
		keep.Millis = 0
	}
	return keep, t.Millis
}

// beforeRecords returns the last entry before those with records, as of the latest look; 0 = not known.
func (r *retention) beforeRecords(records Records) raftcore.Index {
	switch start, high := records.Bounds(); {
	case start == high:
		return r.state.Applied
	case r.oldest.Offset == start && r.oldest.Index > 0:
		return r.oldest.Index - 1
	default:
		return 0
	}
}

// truncationEnd hears the end of a truncation. One that is lost is proposed again by whoever leads.
type truncationEnd struct{ r *retention }

// Proposed is part of ProposeReply.
func (e truncationEnd) Proposed(res ProposeResult) {
	e.r.truncating = false
	if res.Err == nil && res.Outcome.Verdict == raftcore.Invalid {
		e.r.cfg.Logger.Error("log truncation for retention was rejected", "group", e.r.cfg.Group, "at", res.At.Index)
	}
}
