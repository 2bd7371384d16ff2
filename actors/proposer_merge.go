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
	var entries [][]byte
	total := 0
	for _, p := range proposals {
		total += len(p.Payload)
	}

	rest := slices.Grow((*buf)[:0], total+(total/a.cfg.EntryBytesMax+2)*raftcore.EntryOverheadBytesMax(len(proposals)))
	*buf = rest
	e := raftcore.Entry{
		Origin:   a.proposalOrigin,
		FirstSeq: a.nextProposalSeq,
		Time:     nowMillis,
		Version:  a.cfg.Gate.Version(),
	}

	size := 0
	cut := func() {
		encoded := e.AppendTo(rest)
		entries = append(entries, encoded)
		rest = encoded[len(encoded):]
		a.cfg.Counters.EntryAppends.Observe(len(e.Payloads))
		e.FirstSeq += uint64(len(e.Payloads))
		e.Payloads = e.Payloads[:0]
		size = 0
	}

	for i, p := range proposals {
		needsNewEntry := i > 0 &&
			(partition.IsReplacement(p.Payload) || partition.IsReplacement(proposals[i-1].Payload))
		if needsNewEntry || size > 0 && size+len(p.Payload) > a.cfg.EntryBytesMax ||
			len(e.Payloads) == a.cfg.TurnMessagesMax {
			cut()
		}
		e.Payloads = append(e.Payloads, p.Payload)
		size += len(p.Payload)
	}

	cut()
	return entries
}
