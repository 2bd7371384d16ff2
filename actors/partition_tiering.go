package actors

import (
	"cmp"
	"errors"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

// ErrNoRemoteStorage is the problem of a tiered partition on a node without remote storage.
var ErrNoRemoteStorage = errors.New("this node has no remote storage: start it with --remote-storage")

const openTransactionProblem = "the disk is nearly full, and the records after an open transaction cannot " +
	"be uploaded: wait for its timeout, or find it with mrctl txn list and abort it"

// LacksRemoteStorage reports whether the replicas with configuration c have no usable remote storage.
func (c *ReplicaConfig) LacksRemoteStorage() bool {
	return c.RemoteStorage == nil || c.RemoteStorage.IsUnreadable()
}

// TieringStatus describes the remote part of a partition. Only a leader sets the fields from
// BacklogBytes on.
type TieringStatus struct {
	End   raftcore.Offset // the records before this offset are deleted or only in the bucket
	Bytes int64           // size of the retained records in the bucket
	// BacklogBytes is the size of the local records that were beyond local retention at the last check.
	BacklogBytes int64
	Problem      string // why the last upload or sweep failed, or a verification since the last commit
	// IsLagging means that objects have been due for minutes, and the backlog has not shrunk.
	IsLagging bool
	// IsUploadingEarly means that local retention is ignored, because a replica's disk is filling up.
	IsUploadingEarly bool
}

// offloader takes the steps of package tiering on a leader. It keeps its uncommitted objects only in
// memory, so another leader uploads those records again.
type offloader struct {
	*partitionHost
	settingsChecker *retentionSettingsChecker
	clock           SteadyClock

	nowTicks, ticksUntilCheck int
	// A partition has at most one running step of each kind. That outlasts a term, so that a slow bucket
	// cannot accumulate them.
	isUploading, isVerifying, isIndexing, isListing bool
	commandInFlight                                 bool
	// lastListingTick outlasts a term, because the terms may be shorter than the time between two listings.
	lastListingTick int
	// uncommitted is in offset order. It outlasts a term, because records could otherwise never leave
	// the disks while the terms are shorter than the wait for verification.
	uncommitted []uploadedObject
	// uploadedEnd is the highest end offset of the objects that this replica has uploaded.
	uploadedEnd raftcore.Offset
	offloaderTerm
}

// offloaderTerm is the state that ends with the leader's term.
type offloaderTerm struct {
	backlogBytes     int64
	lag              uploadLag
	isUploadingEarly bool
	indexed          tiering.IndexProgress
	indexedRevision  uint64 // of the claim, when the index files were last listed
	// After a step that has failed or found no work, the next one of its kind waits for the periodic check. So
	// does an update of the index, unless an object has been uploaded or committed since the last one.
	uploadsWait, verificationsWait, indexWaits bool
	// verified is the uncommitted object that has just been read back.
	verified *partition.Offload
	// sweptMark is the mark whose sweep has ended, until that is proposed.
	sweptMark partition.SweepMark
	// Each kind of step has its own problem. A successful upload does not end that of a verification,
	// because the store may lose every object.
	uploadProblem, verifyProblem, indexProblem, sweepProblem string

	sweepRetryTick    int
	claimDeadlineTick int // when the wait for a claim of the bucket becomes a problem, or 0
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
		o.lag.check(o.nowTicks, lagCheckMinutes*o.cfg.MinuteTicks, o.backlogBytes, o.isVerificationOverdue())
		o.uploadsWait, o.verificationsWait, o.indexWaits = false, false, false
		o.takeNextStep()
	}
}

// takeNextStep starts the steps that are due. It runs at each periodic check, and after each step.
func (o *offloader) takeNextStep() {
	if o.commandInFlight {
		return
	}

	state := o.machine.Summary()
	o.dropStaleObjects(&state)
	if !isCaughtUpLeader(o) {
		return
	}

	policy := o.cfg.Tiering
	if !policy.Enabled {
		o.uncommitted = nil
		o.resetUploadStatus()
	}

	// A partition that has committed no object can still have orphans. The prefix is also empty until
	// the node has loaded its metadata.
	if policy.Prefix == "" {
		return
	}
	if o.cfg.RemoteStorage == nil {
		if policy.Enabled || state.Remote.End > 0 {
			o.uploadProblem = ErrNoRemoteStorage.Error()
		}
		return
	}

	o.advanceOldestObject()
	o.updateIndex(&state)
	o.advanceSweep(&state)
	if policy.Enabled && state.RowsStart() < state.LastStable {
		o.startUpload()
	} else if len(o.uncommitted) == 0 {
		o.resetUploadStatus()
	}
}

// resetUploadStatus resets the status of a partition that has nothing to upload.
func (o *offloader) resetUploadStatus() {
	o.backlogBytes, o.uploadProblem, o.verifyProblem = 0, "", ""
	o.lag, o.isUploadingEarly = uploadLag{}, false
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

// advanceOldestObject verifies or commits the oldest uploaded object, once that is due.
func (o *offloader) advanceOldestObject() {
	if len(o.uncommitted) == 0 || o.isVerifying || o.verificationsWait {
		return
	}

	storage, oldest := o.cfg.RemoteStorage, o.uncommitted[0]
	if o.clock.SteadyMillis()-oldest.uploadMillis < storage.VerifyAfterMillis ||
		!o.settingsChecker.checkOrRequestConfirmation() {
		return
	}

	if o.verified == oldest.offload {
		// If this proposal fails, the object is verified again before the next.
		o.verified = nil
		o.proposeCommand(oldest.offload.Command(), func() {
			o.verifyProblem = ""
			o.updateIndexSoon()
			storage.Counters.OffloadedObjects.Add(1)
		})
		return
	}

	verify := func() error { return storage.Verify(&oldest.offload.Object) }
	o.startStep(storage.RunVerification, &o.isVerifying, verify, func(err error) {
		if err == nil {
			o.verified = oldest.offload
			return
		}

		o.recordStepResult(&o.verifyProblem, err)
		o.verificationsWait = true
		if tiering.IsLost(err) {
			o.uncommitted, o.uploadsWait = nil, true // the later objects were uploaded no longer ago
		}
	})
}

// updateIndex records new commits and a new log start in the bucket.
func (o *offloader) updateIndex(state *partition.Summary) {
	if o.isIndexing || o.indexWaits {
		return
	}

	// Files can be lost, or come from a clone. The revision changes regularly, and with each conflict and claim.
	if revision := o.cfg.RemoteStorage.Metadata().RemoteStorage().GetRevision(); revision != o.indexedRevision {
		o.indexedRevision, o.indexed.IsKnown = revision, false
	}
	if !o.indexed.IsBehind(state, o.uploadedEnd) {
		return
	}

	storage, replica, prefix := o.cfg.RemoteStorage, o.tieringReplica(diskbudget.Normal), o.cfg.Tiering.Prefix
	progress, uploadedEnd := o.indexed, o.uploadedEnd
	o.indexWaits = true
	o.startStep(storage.RunVerification, &o.isIndexing, func() (err error) {
		progress, err = storage.UpdateIndex(replica, prefix, progress, uploadedEnd)
		return err
	}, func(err error) {
		o.recordStepResult(&o.indexProblem, err)
		if progress.IsOwn && !o.indexed.IsOwn {
			o.uploadsWait = false
		}

		o.indexed = progress
		if progress.IsForeign {
			o.indexWaits, o.ticksUntilCheck = true, o.cfg.RetentionTicks // a deposed leader steps down in that time
		}
	})
}

// updateIndexSoon lets the next update start before the periodic check, unless the last one has failed.
func (o *offloader) updateIndexSoon() {
	o.indexWaits = o.indexWaits && (o.indexProblem != "" || o.indexed.IsForeign)
}

func (o *offloader) tieringReplica(p diskbudget.Priority) tiering.Replica {
	log := o.cfg.Log
	return tiering.Replica{
		Group: o.cfg.Group, Generation: o.keyGeneration(),
		OpenView: func() (store.View, error) { return store.BackgroundView(log, p) },
	}
}

// startStep runs step through run, which may be nil. Unless the term has ended, it then calls done in the
// actor, and takes the next steps.
func (o *offloader) startStep(run func(func()), isRunning *bool, step func() error, done func(error)) {
	if run == nil {
		run = o.cfg.RemoteStorage.Run
	}

	term := o.termAsLeader()
	*isRunning = true
	o.runOnWorker(run, step, func(err error) {
		*isRunning = false
		if o.termAsLeader() == term {
			done(err)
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
		BacklogBytes: o.backlogBytes, Problem: cmp.Or(o.uploadProblem, o.verifyProblem, o.indexProblem, o.sweepProblem),
		IsLagging: o.lag.isLagging, IsUploadingEarly: o.isUploadingEarly,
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
