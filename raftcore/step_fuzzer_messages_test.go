package raftcore

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

var fuzzMessageTypes = []raftpb.MessageType{
	raftpb.MsgApp, raftpb.MsgApp, raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgAppResp, raftpb.MsgHeartbeat,
	raftpb.MsgHeartbeatResp,
	raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp,
	raftpb.MsgPreVoteResp,
	raftpb.MsgSnap, raftpb.MsgTimeoutNow,
}

// oversizedEntryData exceeds the size limit of one message. All oversized entries share it.
var oversizedEntryData = make([]byte, appendBytesMax+1)

func (h *stepFuzzer) randomMessage() *raftpb.Message {
	st := h.core().Status()
	s := raftMessageFields{
		kind: fuzzMessageTypes[int(h.nextByte())%len(fuzzMessageTypes)],
		from: 2 + uint64(h.nextByte()%3),
		to:   1,
		term: st.Term + uint64(h.nextByte()%8)/6,
	}

	if h.shouldInjectRareFault() {
		s.kind = raftpb.MessageType(h.nextByte() % 25)
	}
	if h.shouldInjectRareFault() {
		s.from, s.to = h.randomIndexOrTerm(st), h.randomIndexOrTerm(st)
	}
	if h.shouldInjectRareFault() {
		s.term = h.randomIndexOrTerm(st)
	}

	s.index, s.commit, s.rejectHint = h.randomIndexOrTerm(st), h.randomIndexOrTerm(st), h.randomIndexOrTerm(st)
	s.reject = h.nextByte()%3 == 1
	s.logTerm = h.randomIndexOrTerm(st)
	if h.nextByte()%4 != 1 {
		if own, err := h.net.nodes[1].log.Term(s.index); err == nil {
			s.logTerm = own
		}
	}

	if s.kind == raftpb.MsgHeartbeat && h.nextByte()%32 != 1 {
		// A commit index beyond the log would permanently disable (quarantine) the replica, and end
		// the fuzzer's run.
		s.commit = min(s.commit, uint64(st.LastIndex))
	}

	if isVoteMessage(s.kind) && h.nextByte()%4 != 1 {
		h.setRandomPiggybackedCommit(&s, st)
	}

	m := newMessage(s)
	h.fillRandomPayload(m, st)
	return m
}

// setRandomPiggybackedCommit sets the commit index that a vote message carries, and the term of the
// entry at that index. It picks an index just above the replica's commit index, or 0.
func (h *stepFuzzer) setRandomPiggybackedCommit(s *raftMessageFields, st Status) {
	s.commit = 0
	s.rejectHint = 0
	if n := h.nextByte() % 8; n > 1 {
		s.commit = uint64(st.Commit) + uint64(n)/2
		if own, err := h.net.nodes[1].log.Term(s.commit); err == nil {
			s.rejectHint = own
		}
	}
}

// fillRandomPayload adds entries, a snapshot or a context to m. Occasionally it adds one that m's
// type does not allow.
func (h *stepFuzzer) fillRandomPayload(m *raftpb.Message, st Status) {
	odd := h.nextByte()
	if m.GetType() == raftpb.MsgApp || odd == 1 {
		h.addRandomEntries(m)
	}
	if m.GetType() == raftpb.MsgSnap || odd == 2 {
		m.Snapshot = h.randomSnapshot(st)
	}

	switch m.GetType() {
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		switch n := h.nextByte(); n % 4 {
		case 0, 1:
			m.Context = []byte{n / 4 % 4, 0, 0, 0, 0, 0, 0, 0}
		case 2:
			m.Context = make([]byte, n/4%20)
		}
	case raftpb.MsgVote:
		if h.nextByte()%2 == 0 {
			m.Context = []byte(campaignTransferContext)
		}
	}

	switch odd {
	case 3:
		m.Context = []byte(campaignTransferContext)
	case 4:
		m.Context = []byte(campaignTransferContext + "12345678")[:h.nextByte()%25]
	case 5:
		m.Vote = new(h.randomIndexOrTerm(st))
	case 6:
		m.Responses = []*raftpb.Message{
			newMessage(raftMessageFields{kind: raftpb.MsgAppResp, from: 2, to: 1, term: st.Term}),
		}
	}
}

// randomIndexOrTerm returns a random number to use as an index or a term. The number is close to
// one of the replica's own indexes or its term, close to a limit that validation enforces, or below
// 16.
func (h *stepFuzzer) randomIndexOrTerm(st Status) uint64 {
	last := uint64(st.LastIndex)
	near := [...]uint64{
		0, 1, last, last, last - 1, last + 1, last + 2, uint64(st.Commit), uint64(st.Commit) + 1,
		uint64(st.Applied), st.Term,
	}
	far := [...]uint64{
		maxUint64, maxUint64 - 1, 1 << 63, indexMax, indexMax + 1, termMax, termMax + 1, st.Term + termIncreaseMax,
		st.Term + termIncreaseMax + 1,
	}

	switch pick := int(h.nextByte()); {
	case pick < 160:
		return near[pick%len(near)]
	case pick < 192:
		return far[pick%len(far)]
	default:
		return uint64(pick % 16)
	}
}

func (h *stepFuzzer) addRandomEntries(m *raftpb.Message) {
	term := max(m.GetLogTerm(), 1)
	for i := range uint64(h.nextByte() % 5) {
		if h.nextByte()%3 == 1 && term < m.GetTerm() {
			term++
		}

		e := &raftpb.Entry{Index: new(m.GetIndex() + 1 + i), Term: new(term), Data: []byte("x")}
		switch h.nextByte() % 32 {
		case 1:
			e.Index = new(uint64(h.nextByte()))
		case 2:
			e.Term = new(uint64(h.nextByte()))
		case 3:
			e = nil
		case 4, 5:
			e.Type, e.Data = raftpb.EntryConfChangeV2.Enum(), h.randomConfChangeData()
		case 6:
			e.Type, e.Data =
				raftpb.EntryConfChange.Enum(), []byte{h.nextByte(), h.nextByte(), h.nextByte(), h.nextByte()}
		case 7:
			e.Type, e.Data =
				raftpb.EntryConfChangeV2.Enum(), []byte{h.nextByte(), h.nextByte(), h.nextByte(), h.nextByte()}
		case 8:
			e.Type = raftpb.EntryType(h.nextByte() % 5).Enum()
		case 9:
			e.Data = oversizedEntryData[:min(len(oversizedEntryData), int(h.nextByte())<<13)]
		}

		m.Entries = append(m.Entries, e)
	}
}

// randomReplicaID returns the ID of a member or a potential member, or a reserved ID.
func (h *stepFuzzer) randomReplicaID() uint64 {
	ids := [...]uint64{1, 2, 3, 4, 5, 6, 0, uint64(localAppendThreadID), uint64(localApplyThreadID)}
	return ids[int(h.nextByte()%64)%len(ids)]
}

func (h *stepFuzzer) randomConfChangeData() []byte {
	change := &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransition(h.nextByte() % 4).Enum()}
	for range h.nextByte() % 4 {
		change.Changes = append(change.Changes, &raftpb.ConfChangeSingle{
			Type: raftpb.ConfChangeType(h.nextByte() % 5).Enum(), NodeId: new(h.randomReplicaID())})
	}

	context, err := EncodeMembership(map[ReplicaID]NodeID{4: 4, 5: 5, 6: 6})
	h.must(err)
	change.Context = context
	data, err := proto.Marshal(change)
	h.must(err)
	return data
}

func (h *stepFuzzer) randomSnapshot(st Status) *raftpb.Snapshot {
	ids := func() (ids []uint64) {
		for range h.nextByte() % 4 {
			ids = append(ids, h.randomReplicaID())
		}
		return ids
	}

	conf := &raftpb.ConfState{Voters: []uint64{1, 2, 3}, AutoLeave: new(h.shouldInjectRareFault())}
	switch h.nextByte() % 4 {
	case 1:
		conf.Voters = ids()
	case 2:
		conf.Learners = ids()
	case 3:
		conf.VotersOutgoing, conf.LearnersNext = ids(), ids()
	}

	s := &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{
			Index:     new(h.randomIndexOrTerm(st)),
			Term:      new(h.randomIndexOrTerm(st)),
			ConfState: conf,
		},
	}

	switch h.nextByte() {
	case 1:
		s.Data = []byte("x")
	case 2:
		s.Metadata = nil
	case 3:
		s.Metadata.ConfState = nil
	}

	return s
}

// randomHeader returns the RPC header that matches m or, rarely, nil.
func (h *stepFuzzer) randomHeader(m *raftpb.Message) *raftv1.Header {
	if h.shouldInjectRareFault() {
		return nil
	}

	return &raftv1.Header{
		GroupId:     uint64(testGroup),
		FromReplica: m.GetFrom(),
		ToReplica:   m.GetTo(),
		FromNode:    m.GetFrom(),
	}
}

// randomAppendEntries generates an AppendEntries request.
func (h *stepFuzzer) randomAppendEntries() *raftv1.AppendEntriesRequest {
	m := h.randomMessage()
	m.Entries = nil
	h.addRandomEntries(m)
	req := &raftv1.AppendEntriesRequest{
		Header:       h.randomHeader(m),
		Term:         m.GetTerm(),
		LeaderId:     m.GetFrom(),
		PrevLogIndex: m.GetIndex(),
		PrevLogTerm:  m.GetLogTerm(),
		LeaderCommit: m.GetCommit(),
	}

	if h.shouldInjectRareFault() {
		req.LeaderId = h.randomReplicaID()
	}

	for _, e := range m.GetEntries() {
		if e == nil {
			req.Entries = append(req.Entries, nil)
			continue
		}

		own := &raftv1.LogEntry{
			Term:  e.GetTerm(),
			Index: e.GetIndex(),
			Data:  e.GetData(),
			Type:  raftv1.EntryType(e.GetType()),
		}

		if h.nextByte()%2 == 0 {
			own.Index = 0
		}
		req.Entries = append(req.Entries, own)
	}

	return req
}

// randomRequestVote generates a RequestVote request for a vote or a pre-vote.
func (h *stepFuzzer) randomRequestVote() *raftv1.RequestVoteRequest {
	m := h.randomMessage()
	req := &raftv1.RequestVoteRequest{
		Header:             h.randomHeader(m),
		Term:               m.GetTerm(),
		CandidateId:        m.GetFrom(),
		LastLogIndex:       m.GetIndex(),
		LastLogTerm:        m.GetLogTerm(),
		PreVote:            h.nextByte()%3 == 1,
		LeadershipTransfer: h.nextByte()%3 == 1,
	}

	if s := (raftMessageFields{}); h.nextByte()%2 == 0 {
		h.setRandomPiggybackedCommit(&s, h.core().Status())
		req.CommitIndex = s.commit
		req.CommitTerm = s.rejectHint
	}

	if h.shouldInjectRareFault() {
		req.CandidateId = h.randomReplicaID()
	}
	return req
}
