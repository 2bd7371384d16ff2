package partition

import (
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Open loads a StateMachine from the state stored under prefix.
func Open(v store.View, prefix []byte, l Limits) (*StateMachine, error) {
	m := &StateMachine{
		keyPrefix:         slices.Clone(prefix),
		limits:            l.withDefaults(),
		partitionStateKey: partitionStateKey(prefix),
	}

	var err error
	m.state, err = loadPartitionState(v, prefix)
	if err != nil {
		return nil, err
	}
	if err := m.state.checkFirstIndexRow(v, prefix); err != nil {
		return nil, err
	}
	if err := m.state.checkLastIndexRow(v, prefix); err != nil {
		return nil, err
	}
	if err := m.loadPacks(v); err != nil {
		return nil, err
	}
	if err := m.loadTransactions(v); err != nil {
		return nil, err
	}
	if err := m.loadShareGroups(v); err != nil {
		return nil, err
	}
	return m, m.producerSessions.load(v, prefix, &m.state)
}

// checkFirstIndexRow verifies that the stored offset index starts where s says it does.
func (s *partitionState) checkFirstIndexRow(v store.View, prefix []byte) error {
	if s.firstIndexedOffset() == s.highWatermark {
		return nil
	}

	first, err := indexRowAt(v, prefix, s.firstIndexedOffset(), s.highWatermark)
	if c, ok := errors.AsType[*store.CorruptionError](err); ok && c.Key != nil {
		// The store has reported the sealed run. A replica that fails to open never runs again,
		// although its other records are readable, and the file may come back.
		return nil
	}
	if err != nil {
		return err
	}

	if first.cumulativeBytesBefore != s.bytesBeforeLogStart || first.raftIndex <= s.lastDeletableRaftIndex {
		return corruptErrorf("the offset index does not match the start of the log: "+
			"the index starts at Raft entry %d (byte %d), but retention has deleted through entry %d (byte %d)",
			first.raftIndex, first.cumulativeBytesBefore, s.lastDeletableRaftIndex, s.bytesBeforeLogStart)
	}
	return nil
}

// checkLastIndexRow verifies that the stored offset index ends at the high watermark.
func (s *partitionState) checkLastIndexRow(v store.View, prefix []byte) error {
	end := s.firstIndexedOffset()
	var undecodable error
	err := v.Scan(indexRowKey(prefix, 0), indexRowKey(prefix, -1), true, func(key, value []byte) bool {
		var last offsetIndexRow
		last, undecodable = decodeIndexRow(prefix, key, value)
		end = last.endOffset()
		return false
	})
	if err != nil {
		return fmt.Errorf("partition: read the last entry of the offset index: %w", err)
	}
	if undecodable != nil {
		return undecodable
	}
	if end != s.highWatermark {
		return corruptErrorf("the offset index ends at offset %d, but the partition's stored end offset is %d",
			end, s.highWatermark)
	}
	return nil
}

// load fills an empty table with the producer sessions stored under prefix.
func (t *producerSessionTable) load(v store.View, prefix []byte, state *partitionState) error {
	t.trimDedupWindows(state.dedupWindowTrimCutoff)
	l := sessionLoader{producerSessionTable: t}
	var undecodable error
	lo := append(slices.Clone(prefix), producerSessionKeySpace)
	hi := append(slices.Clone(prefix), producerSessionKeySpace+1)
	err := v.Scan(lo, hi, false, func(key, value []byte) bool {
		var s producerSession
		var window dedupWindow
		s, window, undecodable = decodeProducerSession(prefix, key, value)
		if undecodable == nil {
			l.add(s, window)
		}
		return undecodable == nil
	})
	if err != nil {
		return fmt.Errorf("partition: read the stored producer state: %w", err)
	}
	if undecodable != nil {
		return undecodable
	}

	end, err := l.buildLRUList()
	if err == nil && end > state.highWatermark {
		err = corruptErrorf(
			"a producer's last stored batch ends at offset %d, which is past the end of the partition at offset %d",
			end, state.highWatermark)
	}
	return err
}
