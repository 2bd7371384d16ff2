package metadata

import (
	"math"

	"github.com/cespare/xxhash/v2"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// initialProducerIDMax is the highest value at which a cluster's producer IDs may start. It keeps
// the IDs below 2^53, so that JSON numbers represent them exactly.
const initialProducerIDMax = 1 << 52

// NewAllocateProducerIDsCommand returns the command that reserves count producer IDs. v is the
// cluster version.
//
// From Version8 on, the IDs start at a number derived from the cluster's random ID, so different
// clusters use different ranges. This matters when a backup is restored into a new cluster: a
// producer that still has an ID from the old cluster must not collide with a new producer.
//
// Each disaster recovery raises that start. If a recovery has lost the first reservation, the counter that it
// advances is still far below the start, so advancing it has no effect.
func NewAllocateProducerIDsCommand(
	count uint32, v raftcore.Version, cluster string, recoveryCount uint64,
) *metav1.Command {
	c := &metav1.AllocateProducers{Count: count}
	if v.Has(raftcore.FeaturePerClusterProducerIDs) {
		start := xxhash.Sum64String("producers of "+cluster) + recoveryCount*idsToSkipOnRecovery
		c.FirstId = 1 + int64(start%initialProducerIDMax)
	}
	return &metav1.Command{Command: &metav1.Command_AllocateProducers{AllocateProducers: c}}
}

func (m *StateMachine) allocateProducerIDs(
	c *metav1.AllocateProducers, entryVersion raftcore.Version,
) raftcore.Outcome {
	count := int64(c.GetCount())
	a := m.state.idAllocators
	if count < 1 || count > ProducerIDsPerCommandMax {
		return refusedOutcome(invalidFieldErrorf("count",
			"cannot allocate %d producer IDs: a request must ask for 1 to %d", count, ProducerIDsPerCommandMax))
	}

	if entryVersion.Has(raftcore.FeaturePerClusterProducerIDs) {
		// FirstId is used only inside this version check. Older builds ignore the field, and all
		// builds must apply an entry in the same way.
		if c.GetFirstId() > initialProducerIDMax {
			return refusedOutcome(invalidFieldErrorf("first_id",
				"cannot start allocating producer IDs at %d: the starting ID must be at most %d",
				c.GetFirstId(), int64(initialProducerIDMax)))
		}
		a.Producer = max(a.Producer, c.GetFirstId())
	}

	if a.Producer > math.MaxInt64-count {
		return refusedOutcome(&LimitError{"producer ids", math.MaxInt64})
	}

	granted := &ProducerIDRange{a.Producer, count}
	a.Producer += count
	m.state = withIDAllocators(m.state, a)
	return raftcore.Outcome{Value: granted}
}
