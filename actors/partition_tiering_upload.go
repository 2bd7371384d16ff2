package actors

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
)

const (
	// While a voter's disk is earlyUploadPercent full, a leader uploads its records regardless of local
	// retention. Its objects stay full-sized while the disk has room for earlyObjectsPerRoom of them, and then
	// shrink with the room, to earlyObjectBytesMin.
	earlyUploadPercent  = 80
	earlyObjectsPerRoom = 1024
	earlyObjectBytesMin = 1 << 20
	// uncommittedObjectsMax bounds the leader's memory, and the orphans that a failover leaves.
	uncommittedObjectsMax = 4096
	// lagCheckMinutes is how long a backlog must last without shrinking to be reported.
	lagCheckMinutes = 5
)

// NeedsEarlyUpload reports whether a disk is earlyUploadPercent full, or close to rejecting appends,
// which happens earlier on a small disk.
func (s *Space) NeedsEarlyUpload() bool {
	free, total := s.Bytes()
	return s.Level() != DiskSpaceEnough ||
		free < max(total/100*(100-earlyUploadPercent), diskspace.ThresholdsFor(total).Low*3/2) && total > 0
}

// startUpload uploads the next object, if one is due.
func (o *offloader) startUpload() {
	if o.isUploading || o.uploadsWait {
		return
	}

	now, policy := o.timeFromVoterClocks(), o.uploadPolicy()
	o.isUploadingEarly = policy.All

	after := raftcore.Offset(0)
	if n := len(o.uncommitted); n > 0 {
		after = o.uncommitted[n-1].offload.Object.To()
	}

	storage, replica := o.cfg.RemoteStorage, o.tieringReplica(o.cfg.Space.ReclaimPriority())

	// A store that loses objects gets one at a time, instead of the whole backlog again and again.
	awaitsVerification := len(o.uncommitted) > 0 && o.verifyProblem != ""
	if !o.indexed.IsOwn || len(o.uncommitted) >= uncommittedObjectsMax || awaitsVerification {
		o.measureBacklog(replica, policy, now.Millis)
		return
	}

	var result tiering.Uploaded
	o.startStep(storage.Run, &o.isUploading, func() (err error) {
		result, err = storage.Upload(replica, policy, after, now.Millis)
		return err
	}, func(err error) { o.finishUpload(result, err) })
}

func (o *offloader) measureBacklog(replica tiering.Replica, policy tiering.Policy, nowMillis int64) {
	var bytes int64
	o.uploadsWait = true
	o.startStep(o.cfg.RemoteStorage.Run, &o.isUploading, func() (err error) {
		bytes, err = tiering.BacklogBytes(replica, policy, nowMillis)
		return err
	}, func(err error) {
		o.recordStepResult(&o.uploadProblem, err)
		o.backlogBytes = bytes
	})
}

func (o *offloader) uploadPolicy() tiering.Policy {
	policy := o.cfg.Tiering
	policy.All = o.cfg.Space.NeedsEarlyUpload() ||
		o.cfg.IsDiskFilling != nil && slices.ContainsFunc(o.cfg.Status.Load().Voters, o.cfg.IsDiskFilling)
	if !policy.All {
		return policy
	}

	room := int64(0)
	if o.cfg.DiskRoom != nil {
		room = o.cfg.DiskRoom(o.cfg.Status)
	}
	policy.ObjectBytes = min(policy.ObjectBytes, max(earlyObjectBytesMin, room/earlyObjectsPerRoom))
	return policy
}

func (o *offloader) finishUpload(result tiering.Uploaded, err error) {
	o.recordStepResult(&o.uploadProblem, err)
	o.backlogBytes = result.BacklogBytes
	o.uploadsWait = o.uploadsWait || result.Offload == nil

	switch {
	case result.Offload != nil:
		// If a verification has meanwhile discarded the earlier objects, dropStaleObjects removes this one.
		uploaded := uploadedObject{offload: result.Offload, uploadMillis: o.clock.SteadyMillis()}
		o.uncommitted = append(o.uncommitted, uploaded)
		o.uploadedEnd = max(o.uploadedEnd, result.Offload.Object.To())
		o.updateIndexSoon()
	case err == nil:
		o.lag.hasCaughtUp = true
		if o.backlogBytes == 0 {
			o.verifyProblem = "" // retention has deleted the records
		}
	}
}

func (o *offloader) isVerificationOverdue() bool {
	return len(o.uncommitted) > 0 && o.clock.SteadyMillis()-o.uncommitted[0].uploadMillis >
		o.cfg.RemoteStorage.VerifyAfterMillis+lagCheckMinutes*time.Minute.Milliseconds()
}

// uploadLag finds out whether a partition's records become due faster than they move to the bucket. The
// backlog alone does not show that, because it includes the records that wait for a full object.
type uploadLag struct {
	// These describe the current period. hasCaughtUp means that an upload has found no object due.
	startTick         int
	startBacklogBytes int64
	hasCaughtUp       bool

	isLagging bool // in the previous period
}

// check ends the current period if it has lasted for periodTicks.
func (l *uploadLag) check(nowTicks, periodTicks int, backlogBytes int64, isVerificationOverdue bool) {
	isBehind := (!l.hasCaughtUp || isVerificationOverdue) && backlogBytes > 0
	l.isLagging = l.isLagging && isBehind
	if l.startTick != 0 && nowTicks-l.startTick < periodTicks {
		return
	}

	*l = uploadLag{
		startTick: nowTicks, startBacklogBytes: backlogBytes,
		isLagging: isBehind && l.startBacklogBytes > 0 && backlogBytes >= l.startBacklogBytes,
	}
}
