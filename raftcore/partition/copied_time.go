package partition

import "math"

// A batch that a restore or a mirror copies can keep the append time that it had at its source. That
// time goes into the offset index, and so into everything that depends on the age of records. The
// log time is not affected: producer sessions, transactions and tombstones expire by the leaders'
// clocks.
//
// A row of the offset index has one time, so the leader puts commands with different
// CopiedTimeMillis into different Raft entries.

// CopiedTimeMillis returns the original append time that c carries, or 0.
func (c *Command) CopiedTimeMillis() int64 {
	if c.Kind != KindSkip {
		return c.Options.AppendTimeMillis
	}

	s, _ := decodeSkip(c.Body) // Apply rejects a malformed body
	return s.AppendTimeMillis
}

// appendTimeFor returns the append time for records whose original append time is copiedMillis, or 0
// if they have none. floorMillis is lastAppendTimeBound before the current Raft entry. Append times
// therefore never decrease, and never exceed the log time.
func (b *partitionState) appendTimeFor(copiedMillis, floorMillis int64) int64 {
	if copiedMillis == 0 {
		return b.logAppendTimeMillis
	}
	return min(max(copiedMillis, floorMillis), b.logAppendTimeMillis)
}

// advanceAppendTime accounts for a command of the current Raft entry that has taken offsets. The
// arguments are those of appendTimeFor.
func (m *StateMachine) advanceAppendTime(copiedMillis, floorMillis int64) {
	m.entryAppendTimeMillis = max(m.entryAppendTimeMillis, m.state.appendTimeFor(copiedMillis, floorMillis))

	m.state.copiedTimeMillis = 0
	if copiedMillis != 0 {
		m.state.copiedTimeMillis = m.entryAppendTimeMillis
	}
}

// lastAppendTimeBound returns an upper bound on the append times of all records so far. It does not
// read the last row of the offset index, which retention may have deleted.
func (b *partitionState) lastAppendTimeBound() int64 {
	switch {
	case b.copiedTimeMillis != 0:
		return b.copiedTimeMillis
	case b.totalBytesWritten == 0:
		return 0
	default:
		return b.logAppendTimeMillis
	}
}

// readAppendTime reads an original append time, which is positive.
func (f *varintFieldDecoder) readAppendTime() int64 {
	millis := int64(f.uvarintAtMost(math.MaxInt64))
	f.malformed = f.malformed || millis == 0
	return millis
}
