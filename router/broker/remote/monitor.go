package remote

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

const (
	// pollInterval is the time between two looks at the metadata, which cause no request.
	pollInterval = time.Second
	// retryInterval is the wait after a failure. After a success, it is the lifetime of a token.
	retryInterval  = 15 * time.Second
	sharedPollsMax = 5
	// diskSamplesMax is the number of minutes from which the growth of the disk's use is estimated.
	diskSamplesMax = 15
)

// PartitionLogs gives access to the stored logs of this node's partition replicas.
type PartitionLogs interface {
	AwaitLinearizable(ctx context.Context, h *dispatch.ReplicaHandle) error
	WithStoreView(h *dispatch.ReplicaHandle, f func(v store.View, prefix []byte, generation uint64) error) error
}

// Monitor belongs to a node that has remote storage. Its methods are safe for concurrent use.
type Monitor struct {
	deps    *request.Deps
	storage *tiering.Storage
	logs    PartitionLogs
	// failedFinds counts the objects of other nodes that this node has not found.
	failedFinds atomic.Uint64

	// isCatalogOwner means that this node leads the metadata, and has checked and written the catalog.
	isCatalogOwner atomic.Bool
	// seenStamp is the latest stamp of the catalog that an upload has read, or nil.
	seenStamp atomic.Pointer[tiering.CatalogStamp]

	hasCheckedWrite bool // used only by checkUnusedBucket

	mu                                          sync.Mutex
	problem, maintenanceProblem, catalogProblem string
	consumersProblem, schemasProblem            string
	lostByName                                  map[string]lostObject
	diskFullIn                                  time.Duration
	// failedRead is the latest read that failed although its object is not known to be lost. Each check
	// repeats it, because the bucket may fail only for some objects.
	failedRead *sectionRef
}

// NewMonitor returns a Monitor for d.Config.RemoteStorage, and sets its FindAtPeers, CheckUnlisted and
// AwaitCatalog. The caller must call Run.
func NewMonitor(d *request.Deps, logs PartitionLogs) *Monitor {
	m := &Monitor{deps: d, storage: d.Config.RemoteStorage, logs: logs, lostByName: map[string]lostObject{}}
	m.storage.FindAtPeers, m.storage.AwaitCatalog = m.findAtPeers, m.awaitCatalog
	m.storage.CheckUnlisted = func(o *partition.RemoteObject) error { return m.probeSection(o, 0) }
	return m
}

// Status sends no request. The lost objects are sorted by name.
func (m *Monitor) Status() *multiraftv1.RemoteStorageStatus {
	s := &multiraftv1.RemoteStorageStatus{Location: m.storage.Location}
	for _, o := range m.lostObjects() {
		s.Lost = append(s.Lost, o.RemoteObject)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	s.Problem = m.problem
	s.MaintenanceProblem = cmp.Or(m.maintenanceProblem, m.catalogProblem, m.consumersProblem, m.schemasProblem)
	s.DiskFullInMs = m.diskFullIn.Milliseconds()
	return s
}

// Run returns when ctx is done.
func (m *Monitor) Run(ctx context.Context, groups ConsumerGroups) {
	var loops sync.WaitGroup
	defer loops.Wait()

	loops.Go(func() { m.watchDisk(ctx) })
	loops.Go(func() { m.keepCatalogCurrent(ctx) })
	loops.Go(func() { m.keepConsumersCurrent(ctx, groups) })
	loops.Go(func() { m.keepSchemasCurrent(ctx) })
	loops.Go(func() { m.repeat(ctx, &m.maintenanceProblem, m.maintain) })
	m.repeat(ctx, &m.problem, m.checkBucket)
}

// inputs holds the facts whose change makes a step due.
type inputs struct {
	isLeader, isUsed, isFailing, hasAgreedTime bool
	claimRevision, failedFinds, conflicts      uint64
	purgedTopics                               int
}

func (m *Monitor) currentInputs() inputs {
	meta := m.storage.Metadata()
	return inputs{
		isLeader:      m.deps.Backend.Leader(raftcore.MetadataGroup).Node == m.storage.Node,
		isUsed:        meta.UsesRemoteStorage(),
		isFailing:     m.storage.IsFailing(),
		hasAgreedTime: m.deps.Backend.Time().Agreed,
		claimRevision: meta.RemoteStorage().GetRevision(),
		failedFinds:   m.failedFinds.Load(),
		conflicts:     m.storage.Counters.Conflicts.Load(),
		purgedTopics:  len(meta.PurgedTopics()),
	}
}

// repeat runs step whenever it is due, and keeps its last error in problem.
func (m *Monitor) repeat(ctx context.Context, problem *string, step func(context.Context, inputs) error) {
	var last inputs
	var lastRun time.Time
	for async.Sleep(ctx, pollInterval) {
		current := m.currentInputs()
		if current == last && time.Since(lastRun) < m.interval(problem) {
			continue
		}

		err := step(ctx, current)
		if ctx.Err() != nil || errors.Is(err, context.Canceled) {
			return
		}

		m.recordProblem(problem, err)
		last, lastRun = current, time.Now()
	}
}

// interval returns the time between two runs of the step that has the given problem.
func (m *Monitor) interval(problem *string) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	interval := m.tokenLifetime()
	if *problem != "" || problem == &m.problem && len(m.lostByName) > 0 {
		return min(interval, retryInterval)
	}
	return interval
}

func (m *Monitor) recordProblem(problem *string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if err == nil {
		*problem = ""
		return
	}
	if *problem == "" {
		m.deps.Config.Logger.Warn("cannot use the remote storage; the node keeps trying",
			"location", m.storage.Location, "err", err)
	}
	*problem = err.Error()
}

func (m *Monitor) checkBucket(ctx context.Context, in inputs) error {
	if !in.isUsed {
		return m.checkUnusedBucket()
	}

	// Without a claim, a probe still shows whether this node's bucket is the obstacle.
	check := m.storage.CheckShared
	err := check()
	isUnclaimed := errors.Is(err, tiering.ErrNotClaimed)
	if isUnclaimed {
		check = m.storage.ProbeMajority
		err = check()
	}

	// The other nodes may still be starting.
	for i := 0; i < sharedPollsMax && errors.Is(err, tiering.ErrNotShared) && async.Sleep(ctx, pollInterval); i++ {
		err = check()
	}
	if err != nil || isUnclaimed {
		return err
	}

	if err := m.storage.DeleteOldProbes(); err != nil {
		return err
	}
	return m.probeObjects()
}

// checkUnusedBucket sends no more requests once it has succeeded.
func (m *Monitor) checkUnusedBucket() error {
	if m.hasCheckedWrite {
		return m.storage.CheckLocation()
	}

	err := m.storage.CheckWrite()
	m.hasCheckedWrite = err == nil
	return err
}

// watchDisk estimates when the disk will be full, for the health report of an outage.
func (m *Monitor) watchDisk(ctx context.Context) {
	var freeByMinute []uint64
	for async.Sleep(ctx, time.Minute) {
		free, _ := m.deps.Config.DiskSpace.Bytes()
		freeByMinute = append(freeByMinute[max(0, len(freeByMinute)-diskSamplesMax):], free)

		var minutes float64
		if used := freeByMinute[0] - min(free, freeByMinute[0]); used > 0 {
			minutes = min(float64(free)/float64(used)*float64(len(freeByMinute)-1), 366*24*60)
		}

		m.mu.Lock()
		m.diskFullIn = time.Duration(minutes * float64(time.Minute))
		m.mu.Unlock()
	}
}
