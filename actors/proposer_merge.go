package actors

import (
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// entryBufferPool pools the buffers in which entries are encoded. Reuse is safe because etcd/raft
// copies proposed data.
var entryBufferPool = sync.Pool{New: func() any { return new([]byte) }}

// pooledBufferBytesMax is the capacity of the largest buffer that is returned to entryBufferPool.
const pooledBufferBytesMax = 4 << 20

// mergeIntoEntries encodes the payloads into as few Raft entries as possible, using buf as storage.
//
// An entry holds at most EntryBytesMax bytes and TurnMessagesMax payloads. The limit on payloads
// keeps the entry's header small. The payloads are numbered from nextProposalSeq. The caller
// advances nextProposalSeq once Raft accepts the entries.
func (a *proposer) mergeIntoEntries(proposals []*Propose, nowMillis int64, buf *[]byte) [][]byte {
	e := raftcore.Entry{
		Origin:   a.proposalOrigin,
		FirstSeq: a.nextProposalSeq,
		Time:     nowMillis,
		Version:  a.cfg.VersionGate.Version(),
	}

	total := 0
	for _, p := range proposals {
		total += p.encodedSize()
	}

	rest := slices.Grow((*buf)[:0], total+(total/a.cfg.EntryBytesMax+2)*raftcore.EntryOverheadBytesMax(len(proposals)))
	*buf = rest

	_, nextOffset := a.stateMachine.Bounds()
	nextOffset += a.waiters.offsetCount

	var entries [][]byte
	first := 0
	size := 0
	cutBefore := func(end int) {
		encoded := e.AppendHeader(rest, end-first)
		for _, p := range proposals[first:end] {
			encoded = p.appendToEntry(encoded)
			nextOffset = p.Command.Stamp(encoded, nextOffset, a.leaderTerm)
		}

		entries = append(entries, encoded)
		rest = encoded[len(encoded):]
		a.cfg.Counters.EntryAppends.Observe(end - first)
		e.FirstSeq += uint64(end - first)
		first = end
		size = 0
	}

	for i, p := range proposals {
		payloadSize := p.encodedSize()
		needsNewEntry := i > 0 && !canShareEntry(&proposals[i-1].Command, &p.Command)
		if needsNewEntry || size > 0 && size+payloadSize > a.cfg.EntryBytesMax || i-first == a.cfg.TurnMessagesMax {
			cutBefore(i)
		}
		size += payloadSize
	}

	cutBefore(len(proposals))
	return entries
}

// canShareEntry reports whether two consecutive commands may be in one Raft entry. The output of
// compaction needs its own entry, and all records of an entry have the same append time.
func canShareEntry(a, b *partition.Command) bool {
	return a.Kind != partition.KindReplacement && b.Kind != partition.KindReplacement &&
		a.CopiedTimeMillis() == b.CopiedTimeMillis()
}
