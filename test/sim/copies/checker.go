package copies

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Checker watches the snapshots that one node receives, across its restarts. The zero value is ready
// to use.
type Checker struct {
	copies    map[replicaKey]*partialCopy
	transfers map[transferKey]*transfer
}

type replicaKey struct{ group, replica uint64 }

type transferKey struct {
	replicaKey
	sender, senderStart, snapshotID uint64
}

// partialCopy holds the entries that were durable when the latest chunk was acknowledged.
type partialCopy struct {
	latestChunk *raftv1.InstallSnapshotRequest
	generation  uint64
	durable     []uint64
}

type transfer struct {
	reports  [][]uint64 // kept_entries of each response; the sender has acted on one of them
	offset   uint64
	unparsed []byte
}

func keyOf(req *raftv1.InstallSnapshotRequest) transferKey {
	h := req.GetHeader()
	replica := replicaKey{h.GetGroupId(), h.GetToReplica()}
	return transferKey{replica, h.GetFromNode(), h.GetStartNumber(), req.GetSnapshotId()}
}

// AllowLoss records an event after which the node may have discarded its partial copies.
func (c *Checker) AllowLoss() { clear(c.copies) }

// CheckRequest returns an error if req carries an entry that the receiver has reported as kept.
func (c *Checker) CheckRequest(req *raftv1.InstallSnapshotRequest) error {
	if c.copies == nil {
		c.copies, c.transfers = map[replicaKey]*partialCopy{}, map[transferKey]*transfer{}
	}
	if len(req.GetData()) == 0 || actors.SnapshotChecksum(req.GetData()) != req.GetChecksum() {
		return nil
	}

	key := keyOf(req)
	c.copies[key.replicaKey] = &partialCopy{latestChunk: req} // a chunk may delete obsolete entries
	t := c.transfers[key]
	if t == nil || req.GetOffset() != t.offset {
		return nil
	}

	t.offset += uint64(len(req.GetData()))
	t.unparsed = append(t.unparsed, req.GetData()...)
	for {
		recordKey, rest, _ := cutField(t.unparsed)
		_, rest, ok := cutField(rest)
		if !ok {
			return nil
		}

		t.unparsed = rest
		if recordKey[0] != 'L' {
			continue
		}

		i := binary.BigEndian.Uint64(recordKey[1:])
		if !slices.ContainsFunc(t.reports, func(kept []uint64) bool { return !isKept(kept, i) }) {
			return fmt.Errorf("node %d sends entry %d of Raft group %d again", key.sender, i, key.group)
		}
	}
}

// CheckResponse returns an error if the receiver does not report an entry that it had made durable.
// resp is nil for a chunk that was stored.
func (c *Checker) CheckResponse(
	disk *store.MemKV, req *raftv1.InstallSnapshotRequest, resp *raftv1.InstallSnapshotResponse,
) error {
	key := keyOf(req)
	isOver := resp.GetRefusal() != nil || resp.GetSuccess() || resp.GetTerm() > req.GetTerm()
	if isOver || !req.GetResumable() {
		delete(c.copies, key.replicaKey)
		return nil
	}

	isReport := resp != nil && resp.GetNextOffset() == 0
	if isReport {
		if c.transfers[key] == nil {
			c.transfers[key] = new(transfer)
		}
		c.transfers[key].reports = append(c.transfers[key].reports, resp.GetKeptEntries())
	}

	p := c.copies[key.replicaKey]
	v, err := disk.View()
	if err != nil {
		return nil // the node has lost power
	}
	defer v.Close()

	replica, err := store.InspectReplica(v, raftcore.GroupID(key.group))
	switch {
	case p == nil || err != nil: // other checks cover a replica that cannot be read
	case resp == nil && req == p.latestChunk:
		return p.recordDurable(v, disk.SyncedView(), replica)
	case isReport && replica.KeyGeneration == p.generation &&
		uint64(replica.LastIndex) < p.latestChunk.GetLastIncludedIndex():
		for _, i := range p.durable {
			if !isKept(resp.GetKeptEntries(), i) {
				return fmt.Errorf("entry %d of Raft group %d was durable, but is not reported as kept", i, key.group)
			}
		}
	}
	return nil
}

func (p *partialCopy) recordDurable(current, synced store.View, replica store.ReplicaSummary) error {
	p.generation = replica.KeyGeneration
	hi := store.StateMachineKeyPrefix(replica.Group, p.generation+1)
	lo := append(slices.Clone(hi[:len(hi)-1]), 'L')

	return current.Scan(lo, hi, false, func(key, _ []byte) bool {
		if _, err := synced.Get(key); err == nil {
			p.durable = append(p.durable, binary.BigEndian.Uint64(key[len(lo):]))
		}
		return true
	})
}

func cutField(data []byte) (field, rest []byte, ok bool) {
	size, n := binary.Uvarint(data)
	if n <= 0 || uint64(len(data)-n) < size {
		return nil, nil, false
	}
	return data[n:][:size], data[n:][size:], true
}

func isKept(kept []uint64, i uint64) bool {
	var end uint64
	for run := range slices.Chunk(kept, 2) {
		first := end + run[0]
		end = first + run[1]
		if first <= i && i < end {
			return true
		}
	}
	return false
}
