package actors

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// advanceSweep sets a mark if the partition has changed since its last sweep, or sweeps by a mark
// that is old enough. A partition that does not change is listed as often, to find missing objects.
func (o *offloader) advanceSweep(state *partition.Summary) {
	now := o.timeFromVoterClocks()
	mark := state.Remote.Mark
	if !now.Agreed || !o.indexed.IsOwn || o.isListing || o.commandInFlight {
		return
	}

	// A mark from a wrong clock would otherwise postpone every sweep until that time.
	storage := o.cfg.RemoteStorage
	if mark.Millis == 0 || mark.Millis-now.Millis > storage.SweepAfterMillis {
		next := partition.SweepMark{LogStart: state.LogStart, RemoteEnd: state.Remote.End}
		if next == mark {
			o.listIfDue(state)
			return
		}

		next.Millis = now.Millis
		o.proposeCommand(next.Command(), func() {})
		return
	}

	if o.sweptMark == mark {
		o.sweptMark = partition.SweepMark{}
		o.proposeCommand(partition.SweepMark{LogStart: mark.LogStart, RemoteEnd: mark.RemoteEnd}.Command(), func() {})
		return
	}

	if now.Millis-mark.Millis < storage.SweepAfterMillis || o.nowTicks < o.sweepRetryTick {
		return
	}

	replica, prefix := o.tieringReplica(diskbudget.Normal), o.cfg.Tiering.Prefix
	o.startListing(func() error { return storage.Sweep(replica, prefix, mark) }, func() { o.sweptMark = mark })
}

func (o *offloader) listIfDue(state *partition.Summary) {
	storage := o.cfg.RemoteStorage
	intervalTicks := storage.SweepAfterMillis * int64(o.cfg.MinuteTicks) / time.Minute.Milliseconds()
	if state.Remote.End <= state.LogStart || int64(o.nowTicks-o.lastListingTick) <= intervalTicks ||
		o.nowTicks < o.sweepRetryTick {
		return
	}

	replica, prefix := o.tieringReplica(diskbudget.Idle), o.cfg.Tiering.Prefix
	o.startListing(func() error { return storage.FindMissing(replica, prefix) }, func() {})
}

func (o *offloader) startListing(list func() error, onSuccess func()) {
	o.startStep(o.cfg.RemoteStorage.RunSweep, &o.isListing, list, func(err error) {
		o.recordStepResult(&o.sweepProblem, err)
		if err != nil {
			o.sweepRetryTick = o.nowTicks + o.cfg.MinuteTicks
			return
		}

		o.lastListingTick = o.nowTicks
		onSuccess()
	})
}
