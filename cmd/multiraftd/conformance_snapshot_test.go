package main

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// testSnapshot describes the payload of an InstallSnapshot RPC (figure 13 of the Raft paper). As
// raft.proto specifies, the payload holds the applied index, the Raft configuration and the most
// recent log entries. The state machine is empty.
type testSnapshot struct {
	term               uint64 // the leader's term
	lastIncluded       logPos // last log entry that the snapshot covers
	retainedEntryTerms []uint64
	voters             []uint64
	id                 uint64
}

type installSnapshotReply struct {
	term       uint64
	success    bool
	nextOffset uint64
}

// newSnapshot returns a snapshot that ends at lastIndex. In multiraftd, a snapshot also carries the
// last few log entries up to that index. retainedTerms holds the term of each such entry.
func newSnapshot(term, lastIndex uint64, retainedTerms ...uint64) testSnapshot {
	return testSnapshot{
		term:               term,
		lastIncluded:       logPos{lastIndex, retainedTerms[len(retainedTerms)-1]},
		retainedEntryTerms: retainedTerms,
		voters:             []uint64{1, 2, 3},
		id:                 1,
	}
}

func (s testSnapshot) encode() []byte {
	truncated := s.lastIncluded.index - uint64(len(s.retainedEntryTerms))
	state := appendUvarints([]byte{1}, s.lastIncluded.index, s.lastIncluded.term)

	// Write 0 as the hash of the applied entries, because these tests do not compare it.
	state = binary.BigEndian.AppendUint64(state, 0)
	state = appendUvarints(state, truncated, 1)
	state = append(state, 0) // the auto_leave field of the Raft configuration
	state = appendUvarints(appendUvarints(state, uint64(len(s.voters))), s.voters...)
	state = appendUvarints(state, 0, 0, 0) // empty lists: learners, voters_outgoing, learners_next
	state = appendUvarints(state, uint64(len(s.voters)))
	for _, id := range s.voters {
		// Replica ID and node ID, equal in the metadata Raft group.
		state = appendUvarints(state, id, id)
	}

	data := appendSnapshotKeyValue(nil, "A", state)
	for i, term := range s.retainedEntryTerms {
		index := truncated + 1 + uint64(i)
		key := binary.BigEndian.AppendUint64([]byte("L"), index)
		data = appendSnapshotKeyValue(data, string(key),
			append(appendUvarints([]byte{1}, 0, term), entryData(index, term)...))
	}

	return data
}

func appendUvarints(buf []byte, values ...uint64) []byte {
	for _, v := range values {
		buf = binary.AppendUvarint(buf, v)
	}
	return buf
}

func appendSnapshotKeyValue(buf []byte, key string, value []byte) []byte {
	buf = append(appendUvarints(buf, uint64(len(key))), key...)
	return append(appendUvarints(buf, uint64(len(value))), value...)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// snapshotChunk returns the InstallSnapshot request that carries the byte range [offset, end) of
// the snapshot.
func (p *fakePeer) snapshotChunk(s testSnapshot, offset, end uint64) *raftv1.InstallSnapshotRequest {
	all := s.encode()
	data := all[offset:end]
	return &raftv1.InstallSnapshotRequest{
		Header:            p.metadataGroupHeader(),
		Term:              s.term,
		LeaderId:          p.id,
		LastIncludedIndex: s.lastIncluded.index,
		LastIncludedTerm:  s.lastIncluded.term,
		ConfState:         &raftv1.ConfState{Voters: s.voters},
		SnapshotId:        s.id,
		Offset:            offset,
		Data:              data,
		Done:              end == uint64(len(all)),
		Checksum:          crc32.Checksum(data, castagnoli),
	}
}

// installSnapshot sends the snapshot from offset onward in chunks of chunkBytes, with this peer as
// the leader.
func (p *fakePeer) installSnapshot(s testSnapshot, offset, chunkBytes uint64) (installSnapshotReply, error) {
	p.t.Helper()
	var all []*raftv1.InstallSnapshotRequest
	for size := uint64(len(s.encode())); offset < size; offset += chunkBytes {
		all = append(all, p.snapshotChunk(s, offset, min(offset+chunkBytes, size)))
	}
	return p.sendChunks(all...)
}

// sendChunks sends the requests on one InstallSnapshot stream and returns the reply.
func (p *fakePeer) sendChunks(requests ...*raftv1.InstallSnapshotRequest) (installSnapshotReply, error) {
	p.t.Helper()
	stream, err := p.raftClient().InstallSnapshot(p.ctx)
	must(p.t, err)
	for _, req := range requests {
		if err := stream.Send(req); err != nil && !errors.Is(err, io.EOF) {
			p.t.Fatalf("Send(snapshot chunk) = %v, want nil or io.EOF", err)
		}
	}

	r, err := stream.CloseAndRecv()
	return installSnapshotReply{r.GetTerm(), r.GetSuccess(), r.GetNextOffset()}, err
}

// sendPartialSnapshot sends some chunks of a snapshot and closes the stream before the last chunk.
// The node responds with an error. It processes chunks in order, so by then it has stored all
// chunks that were sent.
func (p *fakePeer) sendPartialSnapshot(requests ...*raftv1.InstallSnapshotRequest) {
	p.t.Helper()
	if reply, err := p.sendChunks(requests...); status.Code(err) != codes.InvalidArgument {
		p.t.Fatalf("InstallSnapshot without the last chunk = %+v, %v, want InvalidArgument", reply, err)
	}
}

func (p *fakePeer) wantSnapshotInstalled(s testSnapshot, chunkBytes uint64) {
	p.t.Helper()
	reply, err := p.installSnapshot(s, 0, chunkBytes)
	if err != nil || reply != (installSnapshotReply{term: s.term, success: true}) {
		p.t.Fatalf("InstallSnapshot from node %d = %+v, %v, want success in term %d", p.id, reply, err, s.term)
	}
}

// Figure 13, InstallSnapshot 7: "Discard the entire log."
func TestPaperSnapshotReplacesLogDurably(t *testing.T) {
	t.Parallel()
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	s := newSnapshot(6, 20, 5, 5, 5)
	n.peer2.wantSnapshotInstalled(s, 25)

	installed := raftState{role: follower, term: 6, leader: 2, lastIndex: 20, commitIndex: 20}
	n.wantRaftState(installed)
	n.killAndRestart()
	installed.leader = 0
	n.wantRaftState(installed)
	n.peer2.wantAppendReply(
		appendEntriesArgs{term: 6, prevLog: logPos{20, 5}, entryTerms: []uint64{6}, leaderCommit: 21}, successReply(6))
	n.wantRaftState(raftState{role: follower, term: 6, leader: 2, lastIndex: 21, commitIndex: 21})
	n.peer2.wantAppendReply(appendEntriesArgs{term: 6, prevLog: logPos{25, 6}, leaderCommit: 21}, appendEntriesReply{
		term:         6,
		conflictHint: logPos{22, 0},
	})
}

// Figure 13, InstallSnapshot 1: "Reply immediately if term < currentTerm."
func TestPaperSnapshotStaleTermIsRejected(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 7)
	before := n.raftStateOnceIdle()
	s := newSnapshot(6, 20, 5, 5)

	// Send only the first chunk. The node must reject it without waiting for the rest.
	reply, err := n.peer2.sendChunks(n.peer2.snapshotChunk(s, 0, 10))
	if err != nil || reply != (installSnapshotReply{term: 7}) {
		t.Fatalf("InstallSnapshot in stale term 6 = %+v, %v, want a rejection in term 7", reply, err)
	}

	n.wantRaftState(before)
	n.wantLogTerms(2, 2, 7)
}

// Figure 13, InstallSnapshot 4: "Reply and wait for more data chunks if done is false."
//
// The chunks received before a stream breaks are kept, and the reply on the next stream gives the
// offset at which to resume. Chunks at any other offset are rejected.
func TestPaperSnapshotResumesOnNewStream(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	s := newSnapshot(6, 20, 5, 5, 5)
	n.peer2.sendPartialSnapshot(n.peer2.snapshotChunk(s, 0, 10), n.peer2.snapshotChunk(s, 10, 20),
		n.peer2.snapshotChunk(s, 20, 30))

	if reply, err := n.peer2.installSnapshot(s, 10, 10); err != nil ||
		reply != (installSnapshotReply{term: 3, nextOffset: 30}) {
		t.Fatalf("InstallSnapshot at duplicate offset 10 = %+v, %v, want a rejection in term 3 with nextOffset 30",
			reply, err)
	}

	if reply, err := n.peer2.installSnapshot(s, 40, 10); err != nil ||
		reply != (installSnapshotReply{term: 3, nextOffset: 30}) {
		t.Fatalf("InstallSnapshot at offset 40, after a gap = %+v, %v, want a rejection in term 3 with nextOffset 30",
			reply, err)
	}

	n.wantRaftState(raftState{role: follower, term: 3, lastIndex: 4, commitIndex: 1})
	if reply, err := n.peer2.installSnapshot(s, 30, 10); err != nil ||
		reply != (installSnapshotReply{term: 6, success: true}) {
		t.Fatalf("InstallSnapshot resumed at offset 30 = %+v, %v, want success in term 6", reply, err)
	}

	n.wantRaftState(raftState{role: follower, term: 6, leader: 2, lastIndex: 20, commitIndex: 20})
	reply, err := n.peer2.installSnapshot(s, 0, 1000)
	if err != nil || reply != (installSnapshotReply{term: 6, success: true}) {
		t.Fatalf("InstallSnapshot of an installed snapshot = %+v, %v, want success in term 6", reply, err)
	}
}

// Figure 13, InstallSnapshot 5: "discard any existing or partial snapshot with a smaller index."
func TestPaperSnapshotDiscardsOlderPartial(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	smaller := newSnapshot(6, 20, 5, 5, 5)
	larger := newSnapshot(6, 30, 5, 5)
	larger.id = 2
	n.peer2.sendPartialSnapshot(n.peer2.snapshotChunk(smaller, 0, 30))
	n.peer2.sendPartialSnapshot(n.peer2.snapshotChunk(larger, 0, 20))
	if reply, err := n.peer2.installSnapshot(smaller, 30, 1000); err != nil ||
		reply != (installSnapshotReply{term: 3}) {
		t.Fatalf("resuming the older snapshot = %+v, %v, want a rejection in term 3 with nextOffset 0", reply, err)
	}
	if reply, err := n.peer2.installSnapshot(larger, 20, 1000); err != nil ||
		reply != (installSnapshotReply{term: 6, success: true}) {
		t.Fatalf("resuming the newer snapshot = %+v, %v, want success in term 6", reply, err)
	}

	n.wantRaftState(raftState{role: follower, term: 6, leader: 2, lastIndex: 30, commitIndex: 30})
	reply, err := n.peer2.installSnapshot(smaller, 0, 1000)
	if err != nil || reply != (installSnapshotReply{term: 6, success: true}) {
		t.Fatalf("resending the older snapshot = %+v, %v, want success in term 6", reply, err)
	}
	n.wantRaftState(raftState{role: follower, term: 6, leader: 2, lastIndex: 30, commitIndex: 30})
}

// Figure 13, InstallSnapshot 6: "If existing log entry has same index and term as snapshot's last
// included entry, retain log entries following it and reply."
func TestPaperSnapshotRetainsLaterEntries(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3, 3)
	s := newSnapshot(4, 3, 2, 2)
	n.peer2.wantSnapshotInstalled(s, 10)
	n.wantRaftState(raftState{role: follower, term: 4, leader: 2, lastIndex: 5, commitIndex: 3})
	n.wantLogTerms(2, 2, 3, 3)
}

// Figure 13, InstallSnapshot 8: "Reset state machine using snapshot contents (and load snapshot's
// cluster configuration)."
func TestPaperSnapshotSetsConfiguration(t *testing.T) {
	n := startNodeUnderTest(t)
	s := newSnapshot(6, 20, 5, 5, 5)
	s.voters = []uint64{1, 2}
	n.peer2.wantSnapshotInstalled(s, 1000)

	term := n.becomeCandidate()
	n.peer2.grantVote(n.peer2.awaitVoteRequest(term))
	testkit.Eventually(n.t, "the real node leads by one other's vote", func() bool {
		return n.fetchReplicaStatus().GetRole() == leader
	})
	n.peer2.awaitAppendEntries(term, 20)

	for _, e := range n.peer3.allReceivedMessages() {
		if e.GetTerm() >= 6 {
			t.Fatalf("node 3 received %v after the snapshot removed it, want no messages from term 6 on", e)
		}
	}
}

// Section 7: "the leader must occasionally send snapshots to followers that lag behind."
//
// The metadata Raft group keeps its last 4096 log entries, so the test appends more than that.
func TestPaperSnapshotSentAfterCompaction(t *testing.T) {
	t.Parallel()
	n := startNodeUnderTest(t)
	const last = 6001
	received := n.peer3.acceptNextSnapshot()
	terms := slices.Repeat([]uint64{2}, 1000)

	for prev := firstEntryPos; prev.index < last; prev = (logPos{prev.index + 1000, 2}) {
		n.peer2.wantAppendReply(
			appendEntriesArgs{term: 2, prevLog: prev, entryTerms: terms, leaderCommit: prev.index + 1000},
			successReply(2))
	}

	testkit.Eventually(n.t, "it has applied all", func() bool { return n.fetchReplicaStatus().GetApplied() == last })
	term := n.becomeLeader()
	n.peer3.rejectAppend(n.peer3.awaitAppendEntries(term, last), firstEntryPos.index)
	testkit.Eventually(n.t, "the snapshot has arrived", func() bool { return len(received) > 0 })
	got := <-received
	first := got[0]
	if first.GetTerm() != term || first.GetLeaderId() != 1 || first.GetLastIncludedIndex() < last ||
		first.GetConfState() == nil {
		t.Fatalf("first snapshot chunk = %v, want term %d, leader 1, a last index of at least %d and a ConfState",
			first, term, last)
	}

	var data []byte
	for i, req := range got {
		if req.GetOffset() != uint64(len(data)) || req.GetChecksum() != crc32.Checksum(req.GetData(), castagnoli) ||
			req.GetDone() != (i == len(got)-1) {
			t.Fatalf(
				"snapshot chunk %d has offset %d, done %v, checksum %x, want offset %d, done %v and the data's "+
					"CRC-32C", i, req.GetOffset(), req.GetDone(), req.GetChecksum(), len(data), i == len(got)-1)
		}
		data = append(data, req.GetData()...)
	}

	entries := uint64(0)
	for len(data) > 0 {
		var key, value []byte
		key, value, data = cutSnapshotKeyValue(t, data)
		switch key[0] {
		case 'L':
			entries++
			i := binary.BigEndian.Uint64(key[1:])
			if want := first.GetLastIncludedIndex(); i > want || i <= want-4096*5/4-1 {
				t.Fatalf("the snapshot contains entry %d, want only indexes %d to %d", i, want-4096*5/4, want)
			}
			if i <= last && string(value[3:]) != string(entryData(i, 2)) {
				t.Fatalf("snapshot entry %d = %q, want data %q", i, value, entryData(i, 2))
			}
		case 'A', 'M', 'Z':
		default:
			t.Fatalf("the snapshot contains key %x, want prefix L, A, M or Z", key)
		}
	}

	if entries < 4096 {
		t.Fatalf("the snapshot contains %d log entries, want at least 4096", entries)
	}

	// The InstallSnapshot reply counts as an acknowledgment, so the leader resumes AppendEntries
	// after the snapshot's last index.
	n.peer3.awaitAppendEntriesAfterIndex(term, first.GetLastIncludedIndex())
}

// cutSnapshotKeyValue splits the first key-value record off the snapshot data.
func cutSnapshotKeyValue(t *testing.T, data []byte) (key, value, rest []byte) {
	t.Helper()
	for _, field := range []*[]byte{&key, &value} {
		size, n := binary.Uvarint(data)
		if n <= 0 || uint64(len(data)-n) < size {
			t.Fatal("the snapshot data has a truncated key-value record, want complete records")
		}
		*field, data = data[n:n+int(size)], data[n+int(size):]
	}
	return key, value, data
}

// acceptNextSnapshot makes the peer accept the next snapshot. The channel receives its chunks.
func (p *fakePeer) acceptNextSnapshot() <-chan []*raftv1.InstallSnapshotRequest {
	to := make(chan []*raftv1.InstallSnapshotRequest, 1)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.snapshotChunks = to
	return to
}

// InstallSnapshot collects the snapshot chunks that the node under test sends.
func (p *fakePeer) InstallSnapshot(
	stream grpc.ClientStreamingServer[raftv1.InstallSnapshotRequest, raftv1.InstallSnapshotResponse],
) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	if req.GetOffset() == math.MaxUint64 { // the leader asks which entries the peer has kept
		return stream.SendAndClose(&raftv1.InstallSnapshotResponse{Term: req.GetTerm()})
	}

	p.mu.Lock()
	to := p.snapshotChunks
	p.snapshotChunks = nil
	p.mu.Unlock()

	if to == nil {
		return status.Error(codes.ResourceExhausted, "no snapshot is expected")
	}

	var all []*raftv1.InstallSnapshotRequest
	for ; err == nil; req, err = stream.Recv() {
		all = append(all, req)
		if req.GetDone() {
			to <- all
			return stream.SendAndClose(&raftv1.InstallSnapshotResponse{
				Term:       req.GetTerm(),
				Success:    true,
				MatchIndex: req.GetLastIncludedIndex(),
			})
		}
	}
	return err
}

// awaitAppendEntriesAfterIndex waits for an AppendEntries with the given term and a prevLogIndex of
// at least minPrevIndex.
func (p *fakePeer) awaitAppendEntriesAfterIndex(term, minPrevIndex uint64) *raftv1.Envelope {
	p.t.Helper()
	return p.awaitMessage("AppendEntries after the snapshot", func(e *raftv1.Envelope) bool {
		return e.GetType() == raftv1.MessageType_MESSAGE_TYPE_APPEND && e.GetTerm() == term &&
			e.GetIndex() >= minPrevIndex
	})
}

func TestSnapshotCorruptChunkCanBeResent(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	s := newSnapshot(6, 20, 5, 5, 5)
	n.peer2.sendPartialSnapshot(n.peer2.snapshotChunk(s, 0, 20))

	corrupt := n.peer2.snapshotChunk(s, 20, 60)
	corrupt.Data = slices.Clone(corrupt.GetData())
	corrupt.Data[7] ^= 1
	if _, err := n.peer2.sendChunks(corrupt); status.Code(err) != codes.DataLoss {
		t.Fatalf("InstallSnapshot with a corrupt chunk = %v, want DataLoss", err)
	}

	n.wantRaftState(raftState{role: follower, term: 3, lastIndex: 4, commitIndex: 1})
	reply, err := n.peer2.installSnapshot(s, 20, 40)
	if err != nil || reply != (installSnapshotReply{term: 6, success: true}) {
		t.Fatalf("InstallSnapshot resumed after a corrupt chunk = %+v, %v, want success in term 6", reply, err)
	}
}

func TestSnapshotInvalidDataIsRejected(t *testing.T) {
	n := startNodeUnderTest(t)
	n.seedLog(2, 2, 3)
	before := n.raftStateOnceIdle()
	whole := newSnapshot(6, 20, 5, 5, 5)
	size := uint64(len(whole.encode()))

	for name, mutate := range map[string]func(*raftv1.InstallSnapshotRequest){
		"cut off":       func(r *raftv1.InstallSnapshotRequest) { r.Data = r.Data[:size-1] },
		"another index": func(r *raftv1.InstallSnapshotRequest) { r.LastIncludedIndex = 21 },
		"another membership": func(r *raftv1.InstallSnapshotRequest) {
			r.ConfState = &raftv1.ConfState{Voters: []uint64{1, 2}}
		},
		"no membership": func(r *raftv1.InstallSnapshotRequest) { r.ConfState = nil },
		"a hard state": func(r *raftv1.InstallSnapshotRequest) {
			r.Data = appendSnapshotKeyValue(slices.Clone(r.Data), "N", []byte{1})
		},
		"too large":        func(r *raftv1.InstallSnapshotRequest) { r.Data = make([]byte, 1<<20+1) },
		"another leader's": func(r *raftv1.InstallSnapshotRequest) { r.LeaderId = 3 },
		"another node's": func(r *raftv1.InstallSnapshotRequest) {
			r.Header.FromReplica = 3
			r.LeaderId = 3
		},
		"a term out of reach":  func(r *raftv1.InstallSnapshotRequest) { r.Term = 1 << 50 },
		"an entry of no term":  func(r *raftv1.InstallSnapshotRequest) { r.LastIncludedTerm = 0 },
		"an entry of the next": func(r *raftv1.InstallSnapshotRequest) { r.LastIncludedTerm = 7 },
	} {
		req := n.peer2.snapshotChunk(whole, 0, size)
		mutate(req)
		req.Checksum = crc32.Checksum(req.GetData(), castagnoli)
		if _, err := n.peer2.sendChunks(req); status.Code(err) != codes.InvalidArgument {
			t.Errorf("invalid InstallSnapshot (%s) = %v, want InvalidArgument", name, err)
		}
	}

	unknownGroup := n.peer2.snapshotChunk(whole, 0, size)
	unknownGroup.Header.GroupId = 99
	if _, err := n.peer2.sendChunks(unknownGroup); status.Code(err) != codes.NotFound {
		t.Errorf("InstallSnapshot for an unknown Raft group = %v, want NotFound", err)
	}

	n.wantRaftState(before)
	n.wantLogTerms(2, 2, 3)
}
