package mirrored

import (
	"math/rand/v2"
	"time"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

const sourceStepIntervalMax = 80 * time.Millisecond

// Workload holds the source, the clients and the state of the checks.
type Workload struct {
	Cluster
	// CheckedRecords counts the copied records that have been compared with the source.
	CheckedRecords uint64

	rnd              *rand.Rand
	topicID          uint64
	coordinatorGroup raftcore.GroupID
	faultsPerMille   int // the chance of each fault, per request
	batchBytesMax    int
	lastID           int64

	partitions                                            []*mirroredPartition
	sourceCommits                                         []*sourceCommit
	sourceHasRetention, sourceLosesTails, isSourceStopped bool

	copiers       [2]*copier
	consumer      *localConsumer
	stayingOffset *coordinatorv1.Committed // the last fetched offset of stayingGroup
	ackedFaults   []*metav1.MirrorFault
	isPromoting   bool
	cut           []int64 // nil until a node's metadata has shown the promotion

	recoveries           int
	faultsBeforeRecovery int // the length of ackedFaults at the last recovery
	// recoveryMayUndoPromotion is true if a disaster recovery followed the start of a promotion.
	// The recovery can lose the promotion, or records below the cut.
	recoveryMayUndoPromotion bool
}

// StartWorkload starts to mirror a new source into topic t. In a third of the simulations, it
// promotes the topic at a random time within the given duration.
func StartWorkload(
	c Cluster, rnd *rand.Rand, t *metav1.Topic, coordinatorGroup raftcore.GroupID, duration time.Duration,
) *Workload {
	w := &Workload{
		Cluster:            c,
		rnd:                rnd,
		topicID:            t.GetTopicId(),
		coordinatorGroup:   coordinatorGroup,
		faultsPerMille:     5 + rnd.IntN(50),
		batchBytesMax:      recordbatch.HeaderBytes + 20 + rnd.IntN(80), // sometimes splits batches
		sourceHasRetention: rnd.IntN(2) == 0,
		sourceLosesTails:   rnd.IntN(3) == 0,
	}

	isCompacted := rnd.IntN(2) == 0
	for i, placed := range t.GetPartitions() {
		first := t.GetFirstOffsets()[i]
		p := &mirroredPartition{
			index:       uint32(i),
			group:       raftcore.GroupID(placed.GetGroupId()),
			firstOffset: first,
			highestEnd:  first,
			source:      newSourceLog(rnd, first, isCompacted),
		}

		p.resetChecks()
		w.partitions = append(w.partitions, p)
		(&client{Workload: w}).produceLoop(p)
	}

	for i := range w.copiers {
		w.copiers[i] = w.startCopier()
	}
	if rnd.IntN(3) == 0 {
		w.After(w.randomDuration(duration), func() { (&client{Workload: w}).promote(nil, PromotedEarly) })
	}

	w.startConsumer()
	w.changeSourceLoop()
	w.crashCopiersLoop()
	w.checkRecordsLoop()
	return w
}

func (w *Workload) changeSourceLoop() {
	if w.isSourceStopped {
		return
	}

	p := w.partitions[w.rnd.IntN(len(w.partitions))]
	switch percent := w.rnd.IntN(100); {
	case percent < 85:
		p.source.write()
	case percent < 91:
		if p.source.isCompacted {
			p.source.compact()
		}
	case percent < 95:
		if w.sourceHasRetention {
			p.source.advanceStart()
		}
	case w.sourceLosesTails:
		w.loseSourceTail(p)
	default:
		p.source.leaderEpoch++
	}

	w.commitAtSource()
	w.After(w.randomDuration(sourceStepIntervalMax), w.changeSourceLoop)
}

func (w *Workload) loseSourceTail(p *mirroredPartition) {
	isLost := p.source.loseTail()
	if !isLost {
		return
	}

	w.CountEvent(SourceTailLost)
	w.Logf("the source of group %d loses its records from offset %d", p.group, p.source.end)
	for _, commit := range w.sourceCommits {
		commit.precedingEnds[p.index] = min(commit.precedingEnds[p.index], p.source.end)
	}
}

func (w *Workload) crashCopiersLoop() {
	w.After(w.randomDuration(2*time.Second), func() {
		if w.isSourceStopped {
			return
		}

		i := w.rnd.IntN(len(w.copiers))
		w.copiers[i].hasExited = true
		w.copiers[i] = w.startCopier()
		w.CountEvent(CopierCrashed)
		w.crashCopiersLoop()
	})
}

// StopSource makes the source's last writes and its last offset commit.
func (w *Workload) StopSource() {
	w.isSourceStopped = true
	for _, p := range w.partitions {
		p.source.finish()
	}
	w.commitAtSource()
}

// OnDisasterRecovery must be called before the recovered nodes start. survivingEnds holds the end
// of each recovered partition.
func (w *Workload) OnDisasterRecovery(survivingEnds map[raftcore.GroupID]raftcore.Offset) {
	w.CountEvent(Recovered)
	w.recoveryMayUndoPromotion = w.isPromoting
	w.consumer.hasExited = true
	w.startConsumer()

	for _, p := range w.partitions {
		w.countIf(int64(survivingEnds[p.group]) < p.checkedEnd, RecoveryLostRecords)
		p.resetChecks()
	}

	// The last responses of the lost nodes are still in flight.
	w.After(networkDelay, func() { w.faultsBeforeRecovery = len(w.ackedFaults) })
	// The copiers detect the recovery late, so they may append with an old cursor first.
	w.After(w.randomDuration(3*time.Second), func() { w.recoveries++ })
}

func (w *Workload) shouldInjectFault() bool {
	return w.InjectsFaults() && w.rnd.IntN(1000) < w.faultsPerMille
}

func (w *Workload) randomDuration(limit time.Duration) time.Duration {
	return 1 + time.Duration(w.rnd.Int64N(int64(limit)))
}

func (w *Workload) countIf(hasOccurred bool, e Event) {
	if hasOccurred {
		w.CountEvent(e)
	}
}

func (w *Workload) newID() int64 {
	w.lastID++
	return w.lastID
}
