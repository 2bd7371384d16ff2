package inspect

import (
	"context"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/invalidrecords"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/logins"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/broker/usage"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// Collector collects the status of replicas on this node and on other nodes.
type Collector struct {
	cfg            *request.Config
	backend        request.Backend
	routeFinder    *request.RouteFinder
	proposer       *request.Proposer
	lagTracker     *lag.Tracker
	logins         *logins.Limiter
	usage          *usage.Tracker
	traffic        *traffic.Tracker
	invalidRecords *invalidrecords.Tracker

	// QueueReport checks the queue partitions that this node leads. It must be set before the first
	// query.
	QueueReport func() health.QueueReport
	// OffsetsTopicNote returns nil unless publishing is late. It must be set before the first query.
	OffsetsTopicNote func() *multiraftv1.HealthReason
	// RemoteStorageStatus is nil if the node has no remote storage.
	RemoteStorageStatus func() *multiraftv1.RemoteStorageStatus
}

// NewCollector returns the Collector of a node.
func NewCollector(d *request.Deps, lagTracker *lag.Tracker) *Collector {
	return &Collector{
		cfg:            d.Config,
		backend:        d.Backend,
		routeFinder:    d.Routes,
		proposer:       d.Proposer,
		lagTracker:     lagTracker,
		logins:         d.Logins,
		usage:          d.Usage,
		traffic:        d.Traffic,
		invalidRecords: d.InvalidRecords,
	}
}

func (s *Collector) nodeStatus(
	ctx context.Context, req *multiraftv1.NodeStatusRequest,
) *multiraftv1.NodeStatusResponse {
	groups := req.GetGroupIds()
	t := s.backend.Table()
	free, total := s.cfg.DiskSpace.Bytes()
	resp := &multiraftv1.NodeStatusResponse{
		NodeId:        uint64(s.backend.Node()),
		StartNumber:   s.cfg.NodeStartNumber,
		DiskSpace:     DiskSpaceToAPI(s.cfg.DiskSpace.Level()),
		DiskFreeBytes: free,
		DiskBytes:     total,
		KafkaAddrs:    s.cfg.KafkaAddrs,
		KafkaClosed:   s.cfg.KafkaListenerOpen != nil && !s.cfg.KafkaListenerOpen(),
	}

	// A running node can change its Kafka addresses, and then registers them.
	self, _ := t.Meta.Node(s.backend.Node()) // an unknown node is nil and has no addresses
	if self.GetStartNumber() == s.cfg.NodeStartNumber && len(self.GetKafkaAddrs()) > 0 {
		resp.KafkaAddrs = self.GetKafkaAddrs()
	}

	resp.DiskGarbageBytes = s.cfg.DiskSpace.GarbageBytes()
	if s.cfg.SealingStatus != nil {
		resp.Sealing = s.cfg.SealingStatus()
	}
	if s.cfg.ImpairedLinks != nil {
		resp.ImpairedLinks = s.cfg.ImpairedLinks()
	}
	if s.cfg.IdentityProvider != nil {
		resp.IdentityProvider = s.cfg.IdentityProvider()
	}
	if s.RemoteStorageStatus != nil {
		resp.RemoteStorage = s.RemoteStorageStatus()
	}
	resp.Clients, resp.Traffic = s.localClients(req.GetClients()), s.localTraffic(req.GetTraffic())
	resp.SuperUsersHash = s.cfg.Authorizer.AdminsHash()
	resp.TakesPlaintext = s.cfg.AcceptsPlaintext
	resp.Proven = s.cfg.HasNodeCert != nil && s.cfg.HasNodeCert()
	if meta := s.LocalReplicaStatus(t, raftcore.MetadataGroup); meta != nil {
		resp.MetadataApplied = meta.GetApplied()
	}

	resp.Hears, resp.Misses = s.reachableAndDeadPeers()
	for _, f := range s.backend.Findings() {
		list := &resp.Findings
		if f.IsNote {
			list = &resp.ControllerNotes
		}
		*list = append(*list, &multiraftv1.HealthReason{
			Kind: f.Kind, NodeId: uint64(f.Node), GroupId: uint64(f.Group),
			What: f.What, Why: f.Why, Try: f.Try, FullNodeId: uint64(f.FullNode),
		})
	}

	if len(groups) == 0 {
		notes, more := s.lagTracker.HealthNotes()
		resp.ConsumerNotes = notes
		resp.ConsumerNotesMore = uint32(more)
		queues := s.QueueReport()
		resp.QueueNotes, resp.QueueProblems = queues.Notes, queues.Problems
		resp.OffsetsTopicNote = s.OffsetsTopicNote()
		resp.Limits, resp.NeededMemoryBytes = s.localLimits(), s.neededMemoryBytes()
		resp.AccessNotes = health.LocalAccessNotes(s.cfg.Authorizer)
		if s.cfg.CertExpires != nil {
			resp.AccessNotes = append(resp.AccessNotes,
				health.LocalCertificateNotes(s.backend.Node(), s.cfg.CertExpires(), time.Now(), s.cfg.InKubernetes)...)
		}
		resp.FinalizationHolds = health.LocalFinalizationHolds(s.cfg.Authorizer, s.backend.Node(),
			s.cfg.FinalizesManually != nil && s.cfg.FinalizesManually())
		if s.cfg.SkippedSigningKeys != nil {
			resp.AccessNotes = append(resp.AccessNotes, health.SkippedKeyNotes(s.cfg.SkippedSigningKeys())...)
		}
		resp.FailedLogins = s.logins.Failures()
		resp.InvalidRecordProducers = s.invalidRecords.RecentProducers()
		for _, g := range t.Groups() {
			groups = append(groups, uint64(g))
		}
	}

	for _, g := range groups {
		st := s.LocalReplicaStatus(t, raftcore.GroupID(g))
		if st != nil && req.GetDetail() {
			st = s.addReplicaDetail(ctx, st)
		}
		if st != nil {
			resp.Replicas = append(resp.Replicas, st)
		}
	}

	return resp
}

var replicaRoleToAPI = map[raftcore.Role]multiraftv1.ReplicaRole{
	raftcore.Follower:     multiraftv1.ReplicaRole_REPLICA_ROLE_FOLLOWER,
	raftcore.PreCandidate: multiraftv1.ReplicaRole_REPLICA_ROLE_PRE_CANDIDATE,
	raftcore.Candidate:    multiraftv1.ReplicaRole_REPLICA_ROLE_CANDIDATE,
	raftcore.Leader:       multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER,
}

var diskSpaceLevelToAPI = map[actors.SpaceLevel]multiraftv1.DiskSpace{
	actors.DiskSpaceEnough:   multiraftv1.DiskSpace_DISK_SPACE_ENOUGH,
	actors.DiskSpaceLow:      multiraftv1.DiskSpace_DISK_SPACE_LOW,
	actors.DiskSpaceCritical: multiraftv1.DiskSpace_DISK_SPACE_SHORT,
}

// DiskSpaceToAPI converts a level of free disk space to its API form.
func DiskSpaceToAPI(l actors.SpaceLevel) multiraftv1.DiskSpace { return diskSpaceLevelToAPI[l] }

// LocalReplicaStatus returns the status of the local replica of g, or nil if there is none or it is
// still opening.
func (s *Collector) LocalReplicaStatus(t *dispatch.Table, g raftcore.GroupID) *multiraftv1.ReplicaStatus {
	h, ok := t.Replica(g)
	if !ok {
		return nil
	}

	st := h.Status.Load()
	if st == nil {
		return nil
	}

	status := ReplicaStatusToAPI(st, h.Status.Waiting())
	status.Tiering = tieringToAPI(t, g, st)
	return status
}

// ReplicaStatusToAPI converts the status that a replica publishes to its API form.
func ReplicaStatusToAPI(st *actors.Status, mailboxMessages int) *multiraftv1.ReplicaStatus {
	return &multiraftv1.ReplicaStatus{
		GroupId:       uint64(st.Group),
		NodeId:        uint64(st.Node),
		ReplicaId:     uint64(st.Replica),
		Role:          apiRoleOfReplica(st),
		Term:          st.Term,
		Leader:        uint64(st.Leader),
		LastIndex:     uint64(st.Last),
		Commit:        uint64(st.Commit),
		Applied:       uint64(st.Applied),
		HighWatermark: int64(st.HighWatermark),
		LogStart:      int64(st.LogStart),
		Hash:          st.Hash,
		MachineHash:   st.MachineHash,

		EarlierApplied:     uint64(st.EarlierState.Applied),
		EarlierHash:        st.EarlierState.Hash,
		EarlierMachineHash: st.EarlierState.MachineHash,

		Version:           uint32(max(st.Version, raftcore.Version2)),
		Voters:            NodeIDsToUint64(st.Voters),
		Learners:          NodeIDsToUint64(st.Learners),
		Failure:           st.Failure,
		Damage:            st.Damage,
		Joint:             st.Joint,
		Lagging:           laggingNodes(st),
		Waits:             st.Waits.String(),
		RecordBytes:       st.Bytes,
		DeadBytes:         st.DeadBytes,
		FirstIndex:        uint64(st.FirstIndex),
		Stalled:           st.Stalled,
		Quiet:             st.Quiet,
		MailboxMessages:   uint32(mailboxMessages),
		OldestTransaction: oldestTransactionToAPI(st),
		LogTimeMs:         st.LogTimeMillis,
		Copied:            sumCopyProgress(st.Copies),
	}
}

func sumCopyProgress(copies []actors.CopyStatus) *multiraftv1.CopyProgress {
	if len(copies) == 0 {
		return nil
	}

	sum := new(multiraftv1.CopyProgress)
	for _, c := range copies {
		if c.Overruns > 1 {
			continue // a copy that keeps starting over makes no progress
		}
		sum.SnapshotBytes += c.SnapshotBytes
		sum.Entries += c.Entries
		sum.Rounds += c.Rounds
	}
	return sum
}

// laggingNodes returns the nodes whose replicas are not in sync, according to the leader's status.
func laggingNodes(st *actors.Status) (nodes []uint64) {
	for _, p := range st.Progress {
		if !p.InSync {
			nodes = append(nodes, uint64(p.Node))
		}
	}
	return nodes
}

func apiRoleOfReplica(st *actors.Status) multiraftv1.ReplicaRole {
	if st.Failure != "" {
		return multiraftv1.ReplicaRole_REPLICA_ROLE_FAILED
	}

	if slices.Contains(st.Learners, st.Node) {
		return multiraftv1.ReplicaRole_REPLICA_ROLE_LEARNER
	}
	return replicaRoleToAPI[st.Role]
}

// NodeIDsToUint64 converts node IDs to their protobuf form.
func NodeIDsToUint64(ids []raftcore.NodeID) []uint64 {
	all := make([]uint64, len(ids))
	for i, id := range ids {
		all[i] = uint64(id)
	}
	return all
}

// addReplicaDetail returns st extended with the local replica's detailed Raft state. It returns st
// unchanged if the replica has failed or does not respond before ctx ends.
func (s *Collector) addReplicaDetail(
	ctx context.Context, st *multiraftv1.ReplicaStatus,
) *multiraftv1.ReplicaStatus {
	reply := make(chan *actors.ReplicaInspection, 1)
	s.backend.Dispatch(dispatch.Routed{
		Group: raftcore.GroupID(st.GetGroupId()),
		Msg:   &actors.InspectReplica{Reply: reply},
	})

	select {
	case in := <-reply:
		if in == nil {
			return st
		}
		st = ReplicaStatusToAPI(&in.Status, in.MailboxLength)
		st.Detail = replicaDetailToAPI(in)
	case <-ctx.Done():
	}

	return st
}

func replicaDetailToAPI(in *actors.ReplicaInspection) *multiraftv1.ReplicaDetail {
	d := &multiraftv1.ReplicaDetail{
		Vote:              uint64(in.VotedFor),
		ProposalsWaiting:  uint32(in.PendingProposals),
		ReadsWaiting:      uint32(in.PendingLinearizableReads),
		ReadersWaiting:    uint32(in.PendingLongPolls),
		WritesUnsynced:    uint32(in.PendingWrites),
		SnapshotsSending:  uint32(in.OutgoingSnapshots),
		SnapshotReceiving: in.ReceivingSnapshot,
		Generation:        in.StoreGeneration,
	}

	for _, m := range in.Members {
		d.Members = append(d.Members, &multiraftv1.MemberProgress{
			ReplicaId:       uint64(m.Replica),
			NodeId:          uint64(m.Node),
			Voter:           m.Voter,
			State:           raftProgressStateToAPI[m.State],
			Match:           uint64(m.Match),
			Next:            uint64(m.NextIndex),
			Active:          m.Active,
			Paused:          m.SendingPaused,
			Inflight:        uint32(m.InflightAppends),
			PendingSnapshot: uint64(m.PendingSnapshotIndex),
		})
	}

	for _, e := range in.LastEntries {
		d.Entries = append(d.Entries, &multiraftv1.EntrySummary{
			Index:   uint64(e.Position.Index),
			Term:    e.Position.Term,
			Kind:    e.Kind,
			Appends: uint32(e.PayloadCount),
			Bytes:   uint32(e.Bytes),
			TimeMs:  e.TimeMillis,
		})
	}

	return d
}

var raftProgressStateToAPI = map[raftcore.MemberState]multiraftv1.MemberState{
	raftcore.MemberProbe:     multiraftv1.MemberState_MEMBER_STATE_PROBE,
	raftcore.MemberReplicate: multiraftv1.MemberState_MEMBER_STATE_REPLICATE,
	raftcore.MemberSnapshot:  multiraftv1.MemberState_MEMBER_STATE_SNAPSHOT,
}

// GroupSummary is a status summary of one Raft group, small enough to list for thousands of Raft
// groups.
type GroupSummary struct {
	Group      raftcore.GroupID
	Leader     raftcore.NodeID // 0 if no leader is known
	Start, End int64           // log start offset and high watermark (exclusive)
	Bytes      int64
}

// RaftGroupSummary returns the status summary of the local replica of g, or false if no such
// replica is running. It does not query other nodes.
func (s *Collector) RaftGroupSummary(g raftcore.GroupID) (GroupSummary, bool) {
	h, ok := s.backend.Table().Replica(g)
	if !ok {
		return GroupSummary{}, false
	}

	st := h.Status.Load()
	if st == nil || st.Failure != "" {
		return GroupSummary{}, false
	}
	return GroupSummary{g, st.Leader, int64(st.LogStart), int64(st.HighWatermark), st.Bytes}, true
}

// reachableAndDeadPeers returns the nodes from which this node has recently received a message, and
// the nodes that this node considers dead.
func (s *Collector) reachableAndDeadPeers() (reachable, dead []uint64) {
	live := s.backend.Liveness()
	for _, n := range s.backend.Table().Meta.Nodes() {
		switch id := raftcore.NodeID(n.GetNodeId()); {
		case id == s.backend.Node():
		case live.Hears(id):
			reachable = append(reachable, n.GetNodeId())
		case !live.Alive(id):
			dead = append(dead, n.GetNodeId())
		}
	}
	return reachable, dead
}

// oldestTransactionToAPI returns the transaction that holds back a replica's last stable offset, or
// nil.
func oldestTransactionToAPI(st *actors.Status) *multiraftv1.OldestTransaction {
	t := st.OldestTransaction
	if t == nil {
		return nil
	}

	return &multiraftv1.OldestTransaction{
		TransactionalId:  t.GetCommand().GetId(),
		LastStableOffset: int64(st.LastStable),
		StartMs:          t.GetTimeMs(),
		TimeoutMs:        t.GetCommand().GetTimeoutMs(),
	}
}
