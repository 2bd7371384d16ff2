package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// IsReplacement reports whether the replica was created by PutReplacementReplica.
func (l *Log) IsReplacement() bool { return l.keyGeneration>>32 != 0 }

// HasReplacedData reports whether the store still holds data of a replica that this one replaces.
func (l *Log) HasReplacedData() bool { return l.hasReplacedReplicaData }

// DropReplacedDataBefore adds to b the deletion of the replaced replicas' data, if their logs end
// before the given committed entry. It reports whether it did.
//
// The replaced replicas then never acknowledged that entry, so a majority of the voters stored it
// without them. That majority also stores every earlier entry, so the deletion leaves no committed
// entry with fewer copies than a majority. Otherwise the data stays until this replica is a voter.
func (l *Log) DropReplacedDataBefore(b *Batch, committed raftcore.Position) (bool, error) {
	v, err := l.kv.View()
	if err != nil {
		return false, err
	}

	redundant, err := l.replacedLogsEndBefore(v, committed)
	err = errors.Join(err, v.Close())
	if err != nil || !redundant {
		return false, err
	}

	l.hasReplacedReplicaData = false
	b.DeleteRange(olderGenerationsRange(l.group, l.keyGeneration))
	return true, nil
}

// replacedLogsEndBefore checks the older generations, from the newest to the oldest.
//
// Corruption can hide the end of a log. Such a log passes only if an empty replica has replaced it
// in between. The controller replaces an empty replica after it has seen that replica run, so the
// corrupt one had stopped before this replica was added to the Raft group.
func (l *Log) replacedLogsEndBefore(v View, committed raftcore.Position) (bool, error) {
	foundEmptyReplica := false
	for generation := l.keyGeneration; ; {
		previous, end, err := previousLogEnd(v, l.group, generation)
		switch {
		case AsCorruptionError(l.group, err) != nil:
			return foundEmptyReplica, nil
		case err != nil:
			return false, err
		case previous == 0:
			return true, nil
		case end.Term > committed.Term, end.Term == committed.Term && end.Index >= committed.Index:
			return false, nil
		}

		foundEmptyReplica = foundEmptyReplica || end.Index == 0
		generation = previous
	}
}

// previousLogEnd returns the newest stored generation before the given one, or 0 if there is none.
// It also returns the position at which the log of that generation ends.
func previousLogEnd(v View, g raftcore.GroupID, before uint64) (generation uint64, end raftcore.Position, err error) {
	lo, hi := olderGenerationsRange(g, before)
	key, err := FindFirstOrLastKey(v, lo, hi, true)
	if err != nil || key == nil {
		return 0, end, err
	}
	if len(key) < layout.DataKeyBytes {
		return 0, end, fmt.Errorf("%w: Raft group %d has the truncated key %x", ErrDamaged, g, key)
	}

	generation = binary.BigEndian.Uint64(key[layout.GenerationOffsetInKey:])
	state, err := LoadAppliedState(v, g, generation)
	if err != nil {
		return 0, end, err
	}

	firstUnapplied := EntryRef{g, generation, state.AppliedIndex + 1}
	key, err = FindFirstOrLastKey(v, firstUnapplied.key(),
		layout.GenerationDataKey(g, generation, layout.KeyKindEntry+1), true)
	if err != nil || key == nil {
		return generation, raftcore.Position{Index: state.AppliedIndex, Term: state.AppliedTerm}, err
	}

	last := raftcore.Index(binary.BigEndian.Uint64(key[len(key)-8:]))
	entry, err := readEntry(v, EntryRef{g, generation, last})

	return generation, raftcore.Position{Index: last, Term: entry.GetTerm()}, err
}
