package history

import "slices"

// historyMutations lists the consistency violations that the tests inject into correct histories.
// An entry's apply function returns false if the history has no operation that it can change.
var historyMutations = []struct {
	name  string
	rules []string // Check must report one of these rules
	// checkOnly explains why only Check, and not CheckWithPorcupine, can detect this violation. It
	// is empty if both can.
	checkOnly string
	apply     func(m *historyMutator) bool
}{
	{"the log loses its end from an acknowledged batch on",
		[]string{RuleLostRecord, RuleWrongOffset}, "", func(m *historyMutator) bool {
			_, op := m.pickOp(m.isAckedAndInLog)
			if op == nil {
				return false
			}
			m.finalLog = m.finalLog[:op.Offset-m.logStart]
			return true
		}},
	{"the log loses an acknowledged batch from its middle",
		[]string{RuleLostRecord, RuleWrongOffset, RuleChangedRecord}, "", func(m *historyMutator) bool {
			_, op := m.pickOp(m.isAckedAndInLog)
			if op == nil {
				return false
			}
			m.finalLog = slices.Delete(m.finalLog, int(op.Offset-m.logStart), int(op.endOffset()-m.logStart))
			return true
		}},
	{"a batch is acknowledged that was never stored", []string{RuleLostRecord}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool { return m.neverStored(r) && op.Outcome == Unknown })
		if op == nil {
			return false
		}
		op.Outcome, op.Offset, op.ReturnTime = Done, m.logEndOffset(), m.nextEventTime(m.lastEventTime.Time)
		return true
	}},
	{"a batch is acknowledged at another's offset",
		[]string{RuleChangedRecord, RuleLostRecord}, "", func(m *historyMutator) bool {
			_, op := m.pickOp(func(r OpRef, op *Op) bool { return m.neverStored(r) && op.Outcome == Unknown })
			_, other := m.pickOp(m.isAckedAndInLog)
			if op == nil || other == nil {
				return false
			}
			op.Outcome, op.Offset, op.ReturnTime = Done, other.Offset, m.nextEventTime(m.lastEventTime.Time)
			return true
		}},
	{"a batch is acknowledged beside where it stands", []string{RuleWrongOffset}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(m.isAckedAndInLog)
		if op == nil {
			return false
		}
		op.Offset += int64(m.rng.IntN(2)*2 - 1)
		return true
	}},
	{"two appends are acknowledged at one offset", []string{RuleOffsetAckedTwice}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool { return m.findAckedDuplicateAppend(r) != noIndex })
		if op == nil {
			return false
		}
		op.Offset = m.ops[m.findAckedDuplicateAppend(OpRef(slices.Index(m.ops, *op)))].Offset
		return true
	}},
	{"a record of an acknowledged batch has changed", []string{RuleChangedRecord}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(m.isAckedAndInLog)
		if op == nil {
			return false
		}
		m.finalLog[op.Offset-m.logStart+m.rng.Int64N(op.endOffset()-op.Offset)] = m.unusedValue()
		return true
	}},
	{"two records of a batch are exchanged", []string{RuleChangedRecord}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return m.isAckedAndInLog(r, op) && op.valuesEnd-op.valuesStart > 1
		})
		if op == nil {
			return false
		}

		at := m.finalLog[op.Offset-m.logStart:]
		at[0], at[1] = at[1], at[0]
		return true
	}},
	{"a record comes out of thin air", []string{RulePhantomRecord}, "", func(m *historyMutator) bool {
		m.addToLog(m.unusedValue())
		return true
	}},
	{"an idempotent batch is stored twice", []string{RuleStoredTwice}, "", func(m *historyMutator) bool {
		o := m.pickStoredBatch(func(o *storedBatchRange) bool { return m.firstAttempt(o).Producer.ID != 0 })
		if o == nil {
			return false
		}
		m.addToLog(m.valuesOf(o)...)
		return true
	}},
	{"a plain append is stored twice", []string{RuleStoredTwice}, "", func(m *historyMutator) bool {
		o := m.pickStoredBatch(func(o *storedBatchRange) bool {
			return m.firstAttempt(o).Producer.ID == 0 && m.sentOnce(m.lm.appendsWithRetries[o.appendIndex].attempts[0])
		})
		if o == nil {
			return false
		}
		m.addToLog(m.valuesOf(o)...)
		return true
	}},
	{"a definite failure is stored", []string{RuleFailedAppendStored}, "", func(m *historyMutator) bool {
		r, op := m.pickOp(func(r OpRef, op *Op) bool { return op.Outcome == Failed && m.sentOnce(r) })
		if op == nil {
			return false
		}
		m.addToLog(m.ValuesOfOp(r)...)
		return true
	}},
	{"a part of a batch is stored", []string{RuleTornBatch}, "", func(m *historyMutator) bool {
		r, op := m.pickOp(func(r OpRef, op *Op) bool { return m.neverStored(r) && op.valuesEnd-op.valuesStart > 1 })
		if op == nil {
			return false
		}

		cut := 1 + m.rng.IntN(op.valuesEnd-op.valuesStart-1)
		if m.rng.IntN(2) == 0 {
			m.addToLog(m.ValuesOfOp(r)[:cut]...)
		} else {
			m.addToLog(m.ValuesOfOp(r)[cut:]...)
		}
		return true
	}},
	{"a batch that is nowhere is called a duplicate", []string{RuleFalseDuplicate}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return m.neverStored(r) && op.Outcome == Unknown && op.Producer.ID != 0
		})
		if op == nil || len(m.lm.unobservedOffsets) > 0 {
			return false
		}
		op.Outcome, op.ReturnTime = Duplicate, m.nextEventTime(m.lastEventTime.Time)
		return true
	}},
	{"a producer's batches change places",
		[]string{RuleSequenceOutOfOrder, RuleSequenceGap}, "its model has no sequences", func(m *historyMutator) bool {
			o := m.pickStoredBatch(func(o *storedBatchRange) bool {
				next := m.nextBatchOfProducer(o)
				return next != nil && next.endOffset-next.baseOffset == o.endOffset-o.baseOffset
			})
			if o == nil {
				return false
			}

			a := m.firstAttempt(o).Producer
			b := m.firstAttempt(m.nextBatchOfProducer(o)).Producer
			m.setProducer(o, b)
			m.setProducer(m.nextBatchOfProducer(o), a)
			return true
		}},
	{"a producer's batch is stored without the one before", []string{RuleSequenceGap}, "its model has no sequences",
		func(m *historyMutator) bool {
			o := m.pickStoredBatch(func(o *storedBatchRange) bool {
				return m.firstAttempt(o).Producer.ID != 0 && m.nextBatchOfProducer(o) == nil
			})
			if o == nil || len(m.lm.unobservedOffsets) > 0 {
				return false
			}

			p := m.firstAttempt(o).Producer
			p.Sequence += 1000
			m.setProducer(o, p)
			return true
		}},
	{"an old epoch's batch is stored after a newer one's", []string{RuleSequenceOutOfOrder}, "its model has no epochs",
		func(m *historyMutator) bool {
			o := m.pickStoredBatch(func(o *storedBatchRange) bool {
				return m.nextBatchOfProducer(o) != nil && m.firstAttempt(o).Producer.Sequence == 0
			})
			if o == nil {
				return false
			}

			p := m.firstAttempt(o).Producer
			p.Epoch++
			m.setProducer(o, p)
			return true
		}},
	{"acknowledged appends stand in the wrong order", realTimeOrderRules, "", swapAckedBatches},
	{"an end is stale", []string{RuleStaleEndOffset}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return op.Kind == GetOffsets && op.Outcome == Done && m.lastBatchOffsetBefore(op) >= 0
		})
		if op == nil {
			return false
		}

		op.HighWatermark = m.lastBatchOffsetBefore(op)
		op.LogStart = min(op.LogStart, op.HighWatermark)
		return true
	}},
	{"a read to the end is stale", []string{RuleStaleEndOffset}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return op.Kind == ReadToEnd && op.Outcome == Done && m.lastBatchOffsetBefore(op) >= op.Offset
		})
		if op == nil {
			return false
		}
		op.valuesEnd = op.valuesStart + int(m.lastBatchOffsetBefore(op)-op.Offset)
		return true
	}},
	{"an end counts what is appended only later", realTimeOrderRules, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return op.Kind == GetOffsets && op.Outcome == Done && m.firstBatchSentAfter(op) != nil
		})
		if op == nil {
			return false
		}
		op.HighWatermark = m.firstBatchSentAfter(op).endOffset
		return true
	}},
	{"an end is beyond the log", []string{RuleLostRecord}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool { return op.Kind == GetOffsets && op.Outcome == Done })
		if op == nil {
			return false
		}
		op.HighWatermark = m.logEndOffset() + 1 + m.rng.Int64N(3)
		return true
	}},
	{"an end is within a batch", []string{RuleEndOffsetInsideBatch}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return op.Kind == GetOffsets && op.Outcome == Done && op.HighWatermark > 0 &&
				m.lm.isInsideBatch(op.HighWatermark-1)
		})
		if op == nil {
			return false
		}

		op.HighWatermark--
		op.LogStart = min(op.LogStart, op.HighWatermark)
		return true
	}},
	{"a read returns what is appended only later", realTimeOrderRules, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return op.Kind == Read && op.Outcome == Done && m.firstBatchSentAfter(op) != nil
		})
		if op == nil {
			return false
		}

		o := m.firstBatchSentAfter(op)
		op.Offset = o.baseOffset
		m.setValues(op, m.valuesOf(o)[:1])
		return true
	}},
	{"a read returns what was never committed", []string{RuleLostRecord}, "", func(m *historyMutator) bool {
		r, batch := m.pickOp(func(r OpRef, op *Op) bool { return m.neverStored(r) })
		_, op := m.pickOp(func(r OpRef, op *Op) bool { return op.Kind == Read && op.Outcome == Done })
		if batch == nil || op == nil {
			return false
		}
		op.Offset = m.logEndOffset()
		m.setValues(op, m.ValuesOfOp(r))
		return true
	}},
	{"a read returns a changed record", []string{RuleChangedRecord}, "", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return (op.Kind == Read || op.Kind == ReadToEnd) && op.valuesEnd > op.valuesStart && op.Offset >= m.logStart
		})
		if op == nil {
			return false
		}
		m.allRecordValues[op.valuesStart+m.rng.IntN(op.valuesEnd-op.valuesStart)] = m.unusedValue()
		return true
	}},
	{"a log start falls", []string{RuleInvalidLogStart}, "its model has no log start", func(m *historyMutator) bool {
		_, op := m.pickOp(func(r OpRef, op *Op) bool {
			return op.Kind == GetOffsets && op.Outcome == Done && m.logStartBefore(op) > 0
		})
		if op == nil {
			return false
		}
		op.LogStart = m.rng.Int64N(m.logStartBefore(op))
		return true
	}},
	{"a log start is above what was truncated", []string{RuleInvalidLogStart}, "its model has no log start",
		func(m *historyMutator) bool {
			_, op := m.pickOp(func(r OpRef, op *Op) bool { return op.Kind == GetOffsets && op.Outcome == Done })
			if op == nil {
				return false
			}
			op.LogStart = m.logStart + 1
			return true
		}},
}

// swapAckedBatches exchanges two acknowledged batches in the log and in all responses.
func swapAckedBatches(m *historyMutator) bool {
	plain := func(r OpRef, op *Op) bool { return m.isAckedAndInLog(r, op) && op.Producer.ID == 0 }
	ra, a := m.pickOp(plain)
	if a == nil {
		return false
	}

	rb, b := m.pickOp(func(r OpRef, op *Op) bool {
		return plain(r, op) && op.valuesEnd-op.valuesStart == a.valuesEnd-a.valuesStart &&
			a.ReturnTime.Before(op.CallTime)
	})
	if b == nil {
		return false
	}

	swap := map[uint64]uint64{}
	for i, v := range m.ValuesOfOp(ra) {
		swap[v], swap[m.ValuesOfOp(rb)[i]] = m.ValuesOfOp(rb)[i], v
	}

	exchange := func(values []uint64) {
		for i, v := range values {
			if to, is := swap[v]; is {
				values[i] = to
			}
		}
	}

	exchange(m.finalLog)
	for i := range m.ops {
		if m.ops[i].Kind != Append {
			exchange(m.ValuesOfOp(OpRef(i)))
		}
	}

	a.Offset, b.Offset = b.Offset, a.Offset
	return true
}

// neverStored reports whether an append's records were certainly never in the log.
func (m *historyMutator) neverStored(r OpRef) bool {
	return m.ops[r].Kind == Append && m.sentOnce(r) && m.ops[r].Outcome != Failed && len(m.lm.unobservedOffsets) == 0 &&
		m.lm.appendsWithRetries[m.lm.appendIndexByOp[r]].storedBatchIndex == noIndex
}

// findAckedDuplicateAppend returns a second append of the same records as r, or noIndex. Both
// appends must be non-idempotent, acknowledged and still in the log.
func (m *historyMutator) findAckedDuplicateAppend(r OpRef) OpRef {
	if m.ops[r].Kind != Append || m.ops[r].Producer.ID != 0 || m.ops[r].Outcome != Done ||
		m.ops[r].Offset < m.logStart {
		return noIndex
	}

	batchIndex := m.lm.appendsWithRetries[m.lm.appendIndexByOp[r]].distinctBatchIndex
	for _, s := range m.lm.distinctBatches[batchIndex].appendIndexes {
		other := m.lm.appendsWithRetries[s].attempts[0]
		if other != r && m.ops[other].Outcome == Done && m.ops[other].Offset >= m.logStart {
			return other
		}
	}

	return noIndex
}

// nextBatchOfProducer returns the next stored batch of the same idempotent producer, or nil.
func (m *historyMutator) nextBatchOfProducer(o *storedBatchRange) *storedBatchRange {
	id := m.firstAttempt(o).Producer.ID
	for i := range m.lm.storedBatches {
		next := &m.lm.storedBatches[i]
		if id != 0 && next.baseOffset > o.baseOffset && m.firstAttempt(next).Producer.ID == id {
			return next
		}
	}
	return nil
}

func (m *historyMutator) setProducer(o *storedBatchRange, p Producer) {
	for _, r := range m.lm.appendsWithRetries[o.appendIndex].attempts {
		m.ops[r].Producer = p
	}
}

// lastBatchOffsetBefore returns the base offset of the last batch that some response had shown to
// be stored before op was called. It returns -1 if there is no such batch.
func (m *historyMutator) lastBatchOffsetBefore(op *Op) int64 {
	known := m.endOffsetKnownBefore(op.CallTime)
	if known == 0 || m.lm.storedBatchByOffset[known-1] == noIndex {
		return -1
	}
	return m.lm.storedBatches[m.lm.storedBatchByOffset[known-1]].baseOffset
}

// firstBatchSentAfter returns the first stored batch whose append was called after op's response,
// or nil.
func (m *historyMutator) firstBatchSentAfter(op *Op) *storedBatchRange {
	for i := range m.lm.storedBatches {
		if o := &m.lm.storedBatches[i]; op.ReturnTime.Before(m.lm.earliestStoreTime(o.appendIndex)) {
			return o
		}
	}
	return nil
}

// logStartBefore returns the highest log start offset in any response that arrived before op was
// called.
func (m *historyMutator) logStartBefore(op *Op) int64 {
	start := int64(0)
	for i := range m.ops {
		if m.ops[i].ReturnTime.Before(op.CallTime) {
			start = max(start, m.ops[i].LogStart)
		}
	}
	return start
}
