package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit/rot"
)

// corruptStagedEntry makes the tenth entry of the node's staged snapshot unreadable.
func (m *testNode) corruptStagedEntry() *rot.KV {
	kv, staged := rot.Wrap(m.kv), 0
	n, err := kv.CorruptMatchingValues(testGroupID, func(key []byte) bool {
		const generationLastByte = 16
		if !rot.IsEntryKey(key) || key[generationLastByte] != 2 {
			return false
		}
		staged++
		return staged == 10
	})
	if n != 1 || err != nil {
		m.group.t.Fatalf("CorruptMatchingValues() = %d, %v, want 1", n, err)
	}

	m.slowStore.Log = kv
	return kv
}

// The entry becomes corrupt after the receiver has reported it as kept.
func TestCorruptCopyIsNotInstalled(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		g := newGroupNeedingResumable(t)
		m := g.nodes[3]
		g.interruptCopy()
		if restarts {
			m.crash()
		}

		c, _ := g.awaitResumable()
		m.corruptStagedEntry()
		if resp := c.sendRemainingChunks(); resp.GetSuccess() {
			t.Fatalf("response with a corrupt entry (restart: %t) = %v, want no success", restarts, resp)
		}

		m.slowStore.Log = m.kv
		c, query := g.awaitResumable()
		if resp := c.sendRemainingChunks(); len(query.GetKeptEntries()) > 0 || !resp.GetSuccess() {
			t.Fatalf("next transfer kept %v and got %v, want nothing kept and success", query.GetKeptEntries(), resp)
		}
	}
}

func TestSlowVerificationKeepsCopyAlive(t *testing.T) {
	g := newGroupNeedingResumable(t)
	g.interruptCopy()
	c, _ := g.awaitResumable()
	g.nodes[3].slowStore.isHolding = true

	var last RaftRPCResponse
	for len(g.nodes[3].slowStore.heldJobs) == 0 && last.Snapshot == nil {
		c.queueNextChunk(func(a RaftRPCResponse) { last = a })
		g.runUntilIdle()
	}

	g.tick(verifyWaitElectionTimeouts * ElectionTicksDefault)
	if !last.Snapshot.GetNeedsNewerSnapshot() {
		t.Fatalf("response during the verification = %+v, want a request for a newer snapshot", last)
	}

	c.endTransfer(last)
	g.nodes[3].slowStore.resume()
	c, _ = g.awaitResumable()
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() || c.offset > 4<<20 {
		t.Fatalf("response after %d bytes = %v, want success within 4 MiB", c.offset, resp)
	}
}
