package tiering

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// ObjectBytesMax is the size of a full object, which its last Raft entry can exceed.
	ObjectBytesMax = 64 << 20
	// sectionBytesDefault is the size of a Kafka consumer's fetch from one partition.
	sectionBytesDefault = 1 << 20
	// A node's Memory holds two full objects. While it is in demand, objects have a fraction of that size.
	busyObjectDivisor = 8
	// One request of Verify reads a fraction of a full object, or one section.
	verifyRangeDivisor = 16
)

// Storage is a node's remote storage. Its exported fields do not change once it is in use.
type Storage struct {
	Bucket Bucket
	// Files is the Bucket as a restore reads it.
	Files remoteformat.Files
	// Run runs an upload on another goroutine. It never blocks, and limits how many run at a time.
	// RunVerification and RunSweep have limits of their own, so that no kind of job blocks another. If they
	// are nil, Run is used.
	Run, RunVerification, RunSweep func(job func())
	// Memory, if not nil, limits the data that uploads and verifications hold.
	Memory Memory
	// CheckUnlisted, if not nil, is called for a retained object that a listing has omitted. A listing can be
	// stale, so the object may still exist.
	CheckUnlisted func(*partition.RemoteObject) error
	// AwaitCatalog, if not nil, returns nil once the bucket's catalog is as recent as the node's metadata. An
	// object is restorable from its upload on, so its ACLs must be in the bucket first.
	AwaitCatalog func() error
	// Random returns a number that no other node or clone of the cluster can repeat.
	Random   func() uint64
	Recovery uint64 // the cluster's number of disaster recoveries

	Cluster     string // the cluster ID
	Location    string // the URL or directory of Bucket
	Node        raftcore.NodeID
	StartNumber uint64
	// Metadata returns the node's current copy of the cluster metadata, which may be stale.
	Metadata func() *metadata.State
	// FindAtPeers calls Find on other nodes, and returns nil once it has succeeded on the needed number.
	// The error matches ErrObjectMissing if those of more than the needed number do.
	FindAtPeers func(name string, peers []raftcore.NodeID, needed int) error

	// VerifyAfterMillis is the time between the upload of an object and its verification.
	VerifyAfterMillis int64
	// SweepAfterMillis is the time between a partition.SweepMark and its sweep.
	SweepAfterMillis int64
	// ObjectBytesMax and SectionBytes replace the default sizes unless they are 0.
	ObjectBytesMax, SectionBytes int64

	Counters Counters

	// These hold the result of the latest check of the bucket. None is set before the claim.
	isShared, isFailing, isUnreadable atomic.Bool
	// hasMissedObject is set if a committed object has seemed lost since the last successful check.
	hasMissedObject atomic.Bool

	undeletedProbe atomic.Pointer[string]
}

// Memory is a budget of bytes. Its methods are safe for concurrent use.
type Memory interface {
	// TryReserve reserves bytes if that needs no wait. Reserve waits, in order of arrival, and fails only if
	// the node stops. Both succeed for more than the whole budget once it is free.
	TryReserve(bytes int64) (release func(), ok bool)
	Reserve(bytes int64) (release func(), err error)
}

// Counters counts a node's work on the bucket.
type Counters struct {
	UploadedObjects, UploadedBytes, OffloadedObjects, DeletedObjects atomic.Uint64
	ReadBytes, ReadErrors                                            atomic.Uint64 // including verifications
	// FailedSteps counts the uploads, verifications and sweeps that failed.
	FailedSteps atomic.Uint64
	// Conflicts counts the signs of a clone that the metadata did not have yet.
	Conflicts atomic.Uint64
}

// Replica gives short views of a partition's local replica.
type Replica struct {
	Group      raftcore.GroupID
	Generation uint64
	OpenView   func() (store.View, error)
}

// withView returns partition.ErrStaleOffload if a snapshot has replaced the replica's data.
func (r Replica) withView(f func(v store.View, prefix []byte) error) (err error) {
	v, err := r.OpenView()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	generation, err := store.CurrentKeyGeneration(v, r.Group)
	if err != nil {
		return err
	}
	if generation != r.Generation {
		return partition.ErrStaleOffload
	}
	return f(v, store.StateMachineKeyPrefix(r.Group, generation))
}

// Uploaded is the result of Storage.Upload.
type Uploaded struct {
	Offload      *partition.Offload // nil if no object was due, or after an error
	BacklogBytes int64              // see partition.UploadPlan
}

// Upload uploads the next object that is due after the given offset, if there is one.
func (s *Storage) Upload(r Replica, policy Policy, after raftcore.Offset, nowMillis int64) (Uploaded, error) {
	plan, release, err := s.planAndReserve(r, policy, after, nowMillis)
	result := Uploaded{BacklogBytes: plan.BacklogBytes}
	if err != nil || !plan.IsDue() {
		return result, err
	}
	defer release()

	if err := s.CheckUpload(); err != nil {
		return result, err
	}
	if s.AwaitCatalog != nil {
		if err := s.AwaitCatalog(); err != nil {
			return result, err
		}
	}

	from, to := plan.Range()
	name := policy.Prefix + ObjectName{from, to, s.Recovery, s.Random()}.String()
	builder := partition.NewObjectBuilder(plan, name)
	for isComplete := false; !isComplete; {
		if err := r.withView(func(v store.View, prefix []byte) (err error) {
			entries := partition.NewEntrySource(v, r.Group, r.Generation)
			isComplete, err = builder.AddSection(v, prefix, entries, int(cmp.Or(s.SectionBytes, sectionBytesDefault)))
			return err
		}); err != nil {
			return result, err
		}
	}

	data, offload := builder.Result()
	if err := s.Bucket.Put(name, data); err != nil {
		return result, fmt.Errorf("upload the object %s: %w", name, err)
	}

	s.Counters.UploadedObjects.Add(1)
	s.Counters.UploadedBytes.Add(uint64(len(data)))
	result.Offload = &offload
	return result, nil
}

// planAndReserve reserves the memory for a plan that is due. If other uploads are using the memory, it
// plans a smaller object, because more requests at a time then move more bytes.
func (s *Storage) planAndReserve(
	r Replica, policy Policy, after raftcore.Offset, nowMillis int64,
) (plan partition.UploadPlan, release func(), err error) {
	planUpTo := func(bytes int64) error {
		policy.ObjectBytes = min(cmp.Or(policy.ObjectBytes, bytes), bytes)
		return r.withView(func(v store.View, prefix []byte) (err error) {
			plan, err = policy.PlanUpload(v, prefix, after, nowMillis)
			return err
		})
	}

	if err := planUpTo(s.fullObjectBytes()); err != nil || !plan.IsDue() || s.Memory == nil {
		return plan, func() {}, err
	}
	if release, ok := s.Memory.TryReserve(plan.Bytes()); ok {
		return plan, release, nil
	}

	if err := planUpTo(s.fullObjectBytes() / busyObjectDivisor); err != nil || !plan.IsDue() {
		return plan, nil, err
	}
	release, err = s.Memory.Reserve(plan.Bytes())
	return plan, release, err
}

func (s *Storage) fullObjectBytes() int64 { return cmp.Or(s.ObjectBytesMax, ObjectBytesMax) }

// Verify reads a whole object, and checks every section. See IsLost for the error. It also checks that
// a majority of the nodes find the object.
func (s *Storage) Verify(o *partition.RemoteObject) error {
	// A probe is cheaper to repeat than the whole read.
	if s.IsFailing() {
		if err := s.CheckShared(); err != nil {
			return err
		}
	}

	rangeBytes := s.fullObjectBytes() / verifyRangeDivisor
	if s.Memory != nil {
		release, err := s.Memory.Reserve(min(rangeBytes, o.Position(len(o.Sections))))
		if err != nil {
			return err
		}
		defer release()
	}

	for first, end := 0, 0; first < len(o.Sections); first = end {
		for end++; end < len(o.Sections) && o.Position(end+1)-o.Position(first) <= rangeBytes; {
			end++
		}
		if _, err := s.readSections(o, first, end); err != nil {
			return err
		}
	}

	if err := s.findAtMajority(o.Name); err != nil {
		return s.recordCheck(err)
	}
	return nil
}

// Section implements partition.SectionSource, without a cache. See IsLost for the error.
func (s *Storage) Section(o *partition.RemoteObject, i int) ([]byte, error) {
	data, err := s.readSections(o, i, i+1)
	if IsLost(err) {
		s.hasMissedObject.Store(true)
	}
	return data, err
}

func (s *Storage) readSections(o *partition.RemoteObject, first, end int) ([]byte, error) {
	start := o.Position(first)
	data, err := s.Bucket.GetRange(o.Name, start, o.Position(end)-start)
	s.Counters.ReadBytes.Add(uint64(len(data)))

	for i, rest := first, data; err == nil && i < end; i++ {
		size := min(int64(len(rest)), o.Sections[i].Bytes)
		if !o.Sections[i].Matches(rest[:size]) {
			err = fmt.Errorf("%w: checksum mismatch in section %d", ErrObjectCorrupt, i)
		}
		rest = rest[size:]
	}

	if err != nil {
		s.Counters.ReadErrors.Add(1)
		return nil, fmt.Errorf("read the object %s: %w", o.Name, err)
	}
	return data, nil
}

// BacklogBytes returns the size of a replica's local records that are beyond local retention.
func BacklogBytes(r Replica, policy Policy, nowMillis int64) (bytes int64, err error) {
	err = r.withView(func(v store.View, prefix []byte) error {
		plan, err := policy.PlanUpload(v, prefix, 0, nowMillis)
		bytes = plan.BacklogBytes
		return err
	})
	return bytes, err
}
