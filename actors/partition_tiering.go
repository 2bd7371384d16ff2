package actors

import (
	"cmp"
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

const (
	// While a voter's disk is earlyUploadPercent full, a leader uploads its records regardless of local
	// retention, in objects of at least earlyObjectBytesMin.
	earlyUploadPercent  = 80
	earlyObjectBytesMin = 1 << 20
	// uncommittedObjectsMax bounds the leader's memory, and the orphans that a failover leaves.
	uncommittedObjectsMax = 4096
)

// ErrNoRemoteStorage is the problem of a tiered partition on a node without remote storage.
var ErrNoRemoteStorage = errors.New("this node has no remote storage: start it with --remote-storage")

const openTransactionProblem = "the disk is nearly full, and the records after an open transaction cannot " +
	"be uploaded: wait for its timeout, or find it with mrctl txn list and abort it"

// LacksRemoteStorage reports whether the replicas with configuration c have no usable remote storage.
func (c *ReplicaConfig) LacksRemoteStorage() bool {
	return c.RemoteStorage == nil || c.RemoteStorage.IsUnreadable()
}

// TieringStatus describes the remote part of a partition. Only a leader sets the last two fields.
type TieringStatus struct {
	End   raftcore.Offset // the records before this offset are deleted or only in the bucket
	Bytes int64           // size of the retained records in the bucket
	// BacklogBytes is the size of the local records that were beyond local retention at the last check.
	BacklogBytes int64
	Problem      string // why the last upload, verification or sweep failed
}

// offloader takes the steps of package tiering on a leader. It keeps its uncommitted objects only in
// memory, so another leader uploads those records again.
type offloader struct {
	*partitionHost
	settingsChecker *retentionSettingsChecker
	clock           SteadyClock

	nowTicks, ticksUntilCheck int
	// isStepRunning outlasts a term, so that a slow bucket cannot accumulate a partition's steps.
	isStepRunning   bool
	commandInFlight bool
	// uncommitted is in offset order. It outlasts a term, because records could otherwise never leave
	// the disks while the terms are shorter than the wait for verification.
	uncommitted []uploadedObject
	offloaderTerm
}

// offloaderTerm is the state that ends with the leader's term.
type offloaderTerm struct {
	backlogBytes int64
	verified     *partition.Offload // the uncommitted object that has just been read back
	// A failed sweep must not keep records on the disk, so it has its own problem and retry time.
	uploadProblem, sweepProblem string
	sweepRetryTick              int
	claimDeadlineTick           int // when the wait for a claim of the bucket becomes a problem, or 0
}

type uploadedObject struct {
	offload      *partition.Offload
	uploadMillis int64 // by the monotonic clock
}

func (o *offloader) advanceTicks(ticks int) {
	o.nowTicks += ticks
	o.ticksUntilCheck -= ticks
	if o.ticksUntilCheck <= 0 {
		o.ticksUntilCheck = o.cfg.RetentionTicks
		o.takeNextStep()
	}
}

// takeNextStep runs at each periodic check, and after each step that has made progress.
func (o *offloader) takeNextStep() {
	if o.machine == nil || o.isStepRunning || o.commandInFlight {
		return
	}

	state := o.machine.Summary()
	o.dropStaleObjects(&state)
	if !isCaughtUpLeader(o) {
		return
	}

	policy := o.cfg.Tiering
	if !policy.Enabled {
		o.uncommitted, o.backlogBytes, o.uploadProblem = nil, 0, ""
	}

	// A partition that has committed no object can still have orphans. The prefix is also empty until
	// the node has loaded its metadata.
	if policy.Prefix == "" || !o.cfg.Gate.Version().Has(raftcore.FeatureTieredStorage) {
		return
	}
	if o.cfg.RemoteStorage == nil {
		if policy.Enabled || state.Remote.End > 0 {
			o.uploadProblem = ErrNoRemoteStorage.Error()
		}
		return
	}

	if o.advanceOldestObject() || o.advanceSweep(&state) {
		return
	}
	if policy.Enabled && state.RowsStart() < state.LastStable && len(o.uncommitted) < uncommittedObjectsMax {
		o.startUpload()
	} else if len(o.uncommitted) == 0 {
		o.backlogBytes, o.uploadProblem = 0, ""
	}
}

// dropStaleObjects forgets the objects that are committed, or can no longer be.
func (o *offloader) dropStaleObjects(state *partition.Summary) {
	o.uncommitted = slices.DeleteFunc(o.uncommitted, func(u uploadedObject) bool {
		return u.offload.Object.To() <= state.RowsStart()
	})
	if len(o.uncommitted) == 0 {
		return
	}

	if from := o.uncommitted[0].offload.Object.From; from < state.Remote.End || from > state.RowsStart() {
		o.uncommitted = nil
	}
}

// advanceOldestObject verifies or commits the oldest uploaded object, and reports whether it did.
func (o *offloader) advanceOldestObject() bool {
	if len(o.uncommitted) == 0 {
		return false
	}

	storage, oldest := o.cfg.RemoteStorage, o.uncommitted[0]
	if o.clock.SteadyMillis()-oldest.uploadMillis < storage.VerifyAfterMillis ||
		!o.settingsChecker.checkOrRequestConfirmation() {
		return false
	}

	if o.verified == oldest.offload {
		// If this proposal fails, the object is verified again before the next.
		o.verified = nil
		o.proposeCommand(oldest.offload.Command(), func() { storage.Counters.OffloadedObjects.Add(1) })
		return true
	}

	o.startStep(&o.uploadProblem, func() error { return storage.Verify(&oldest.offload.Object) }, func(err error) bool {
		if tiering.IsLost(err) {
			o.uncommitted = nil // the later objects were uploaded no longer ago
		} else if err == nil {
			o.verified = oldest.offload
		}
		return err == nil
	})
	return true
}

// NeedsEarlyUpload reports whether a disk is earlyUploadPercent full, or close to rejecting appends,
// which happens earlier on a small disk.
func (s *Space) NeedsEarlyUpload() bool {
	free, total := s.Bytes()
	return s.Level() != DiskSpaceEnough ||
		free < max(total/100*(100-earlyUploadPercent), diskspace.ThresholdsFor(total).Low*3/2) && total > 0
}

func (o *offloader) startUpload() {
	now := o.timeFromVoterClocks()
	policy := o.cfg.Tiering
	policy.All = o.cfg.Space.NeedsEarlyUpload() ||
		o.cfg.IsDiskFilling != nil && slices.ContainsFunc(o.cfg.Board.Load().Voters, o.cfg.IsDiskFilling)

	after := raftcore.Offset(0)
	if n := len(o.uncommitted); n > 0 {
		after = o.uncommitted[n-1].offload.Object.To()
	}

	storage, replica := o.cfg.RemoteStorage, o.tieringReplica(o.cfg.Space.ReclaimPriority())
	var result tiering.Uploaded
	o.startStep(&o.uploadProblem, func() (err error) {
		result, err = storage.Upload(replica, policy, after, now.Millis)
		if err == nil && result.Offload == nil && policy.All {
			policy.ObjectBytes = earlyObjectBytesMin
			result, err = storage.Upload(replica, policy, after, now.Millis)
		}
		return err
	}, func(error) bool {
		o.backlogBytes = result.BacklogBytes
		if result.Offload != nil {
			uploaded := uploadedObject{offload: result.Offload, uploadMillis: o.clock.SteadyMillis()}
			o.uncommitted = append(o.uncommitted, uploaded)
		}
		return result.Offload != nil
	})
}

// advanceSweep sets a mark if the partition has changed since its last sweep, or sweeps by a mark
// that is old enough. It reports whether it did either.
func (o *offloader) advanceSweep(state *partition.Summary) bool {
	now := o.timeFromVoterClocks()
	mark := state.Remote.Mark
	if !now.Agreed {
		return false
	}

	// A mark from a wrong clock would otherwise postpone every sweep until that time.
	storage := o.cfg.RemoteStorage
	if mark.Millis == 0 || mark.Millis-now.Millis > storage.SweepAfterMillis {
		next := partition.SweepMark{LogStart: state.LogStart, RemoteEnd: state.Remote.End}
		if next == mark {
			return false
		}

		next.Millis = now.Millis
		o.proposeCommand(next.Command(), func() {})
		return true
	}

	if now.Millis-mark.Millis < storage.SweepAfterMillis || o.nowTicks < o.sweepRetryTick {
		return false
	}

	replica, prefix := o.tieringReplica(diskbudget.Normal), o.cfg.Tiering.Prefix
	o.startStep(&o.sweepProblem, func() error { return storage.Sweep(replica, prefix, mark) }, func(err error) bool {
		if err != nil {
			o.sweepRetryTick = o.nowTicks + o.cfg.MinuteTicks
			return true
		}

		o.proposeCommand(partition.SweepMark{LogStart: mark.LogStart, RemoteEnd: mark.RemoteEnd}.Command(), func() {})
		return false
	})
	return true
}

func (o *offloader) tieringReplica(p diskbudget.Priority) tiering.Replica {
	log := o.cfg.Log
	return tiering.Replica{
		Group: o.cfg.Group, Generation: o.keyGeneration(),
		OpenView: func() (store.View, error) { return store.BackgroundView(log, p) },
	}
}

// startStep runs step on a worker, and then done in the actor unless the term has ended. If done
// returns true, the next step follows immediately, and otherwise at the next check.
func (o *offloader) startStep(problem *string, step func() error, done func(error) (continues bool)) {
	term := o.termAsLeader()
	o.isStepRunning = true
	o.runOnWorker(o.cfg.RemoteStorage.Run, step, func(err error) {
		o.isStepRunning = false
		if o.termAsLeader() != term {
			return
		}

		o.recordStepResult(problem, err)
		if done(err) {
			o.takeNextStep()
		}
	})
}

func (o *offloader) recordStepResult(problem *string, err error) {
	// A claim of the bucket normally takes seconds.
	isUnclaimed := errors.Is(err, tiering.ErrNotClaimed)
	if !isUnclaimed {
		o.claimDeadlineTick = 0
	} else if o.claimDeadlineTick == 0 {
		o.claimDeadlineTick = o.nowTicks + o.cfg.MinuteTicks
	}

	if err == nil || errors.Is(err, partition.ErrStaleOffload) || o.nowTicks < o.claimDeadlineTick {
		*problem = ""
		return
	}

	o.recordCorruption(err) // of the local records; errors of the bucket do not count
	o.cfg.RemoteStorage.Counters.FailedSteps.Add(1)
	if *problem == "" {
		o.cfg.Logger.Warn("cannot upload, verify or delete remote records; the leader keeps trying",
			"group", o.cfg.Group, "err", err)
	}
	*problem = err.Error()
}

func (o *offloader) proposeCommand(c partition.Command, onAccepted func()) {
	o.commandInFlight = true
	o.propose(&Propose{Command: c, Reply: tieringReply{o, onAccepted}})
}

type tieringReply struct {
	offloader  *offloader
	onAccepted func()
}

// OnProposalResult implements ProposeReply.
func (r tieringReply) OnProposalResult(res ProposeResult) {
	o := r.offloader
	o.commandInFlight = false
	switch {
	case res.Err != nil:
	case res.Outcome.Verdict == raftcore.Accepted:
		r.onAccepted()
		o.queueCallback(func(error) { o.takeNextStep() }, nil)
	case res.Outcome.Verdict == raftcore.Invalid:
		o.uncommitted = nil
		o.cfg.Logger.Error("a command of tiered storage was rejected",
			"group", o.cfg.Group, "at", res.EntryPosition.Index)
	}
}

func (o *offloader) status() TieringStatus {
	state := o.machine.Summary()
	s := TieringStatus{
		End: state.Remote.End, Bytes: state.RemoteBytes,
		BacklogBytes: o.backlogBytes, Problem: cmp.Or(o.uploadProblem, o.sweepProblem),
	}

	if s.Problem == "" && o.cfg.Tiering.Enabled && state.LastStable < state.HighWatermark &&
		o.termAsLeader() != 0 && o.cfg.Space.Level() != DiskSpaceEnough {
		s.Problem = openTransactionProblem
	}
	return s
}

func (o *offloader) onLeadershipChanged() { o.offloaderTerm = offloaderTerm{} }

func (o *offloader) hasPendingWork() bool { return o.commandInFlight }

func (o *offloader) shutdown() {}
