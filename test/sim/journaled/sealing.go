package journaled

import (
	"errors"
	"math"
	"math/rand/v2"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// roundsAtRest is enough to seal and merge everything.
const roundsAtRest = 500

func randomSealLimits(rnd *rand.Rand) sealer.Limits {
	return sealer.Limits{
		FileBytes:       segmentBytes >> rnd.IntN(3),
		RunBytes:        512 << rnd.IntN(5),
		RunEntries:      2 + rnd.IntN(30),
		LargeEntryBytes: 110 + rnd.IntN(60),
		RunRows:         2 + rnd.IntN(6),
		MergedFiles:     2 + rnd.IntN(3),
		StepKeys:        4 + rnd.IntN(60),
	}
}

// seal runs one round, which may be stopped or fail to write its file.
func (sc *scenario) seal() error {
	sc.isSealing = true
	defer func() { sc.isSealing = false }()

	faultsBefore := sc.counts.WriteFaults
	_, err := sc.kv.Seal(engine.SealOptions{
		LastSegment: sc.kv.JournalEndPosition().Segment() - uint32(sc.rnd.IntN(2)),
		Skips:       sc.skips,
		BeforeStep: func() error {
			if sc.isInterruptible && sc.rnd.IntN(200) == 0 {
				return engine.ErrSealingStopped
			}
			return nil
		},
	})

	if errors.Is(err, engine.ErrSealingStopped) ||
		errors.Is(err, sealer.ErrAbandoned) && sc.counts.WriteFaults > faultsBefore {
		return nil
	}
	return err
}

func (sc *scenario) skips(g raftcore.GroupID) bool { return g == sc.skippedLog }

func (sc *scenario) sealEverything() {
	for range roundsAtRest {
		hasWorked, err := sc.kv.Seal(engine.SealOptions{LastSegment: math.MaxUint32, Skips: sc.skips})
		if !sc.check(err) || !hasWorked {
			return
		}
	}
	sc.failf("sealing does not end within %d rounds", roundsAtRest)
}

// runOtherMaintenance stands for the goroutine that runs beside the interrupted one.
func (sc *scenario) runOtherMaintenance() {
	var err error
	switch kv := sc.kv; {
	case kv.IsEditing():
	case !sc.isSealing:
		sc.counts.NestedRounds++
		err = sc.seal()
	case !sc.isCollecting:
		err = sc.collectGarbage()
	}

	if sc.kv != nil {
		sc.check(err)
	}
}
