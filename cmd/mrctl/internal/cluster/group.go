package cluster

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewRaftGroupCommand returns the "mrctl group" command.
func NewRaftGroupCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "group",
		Short:   "Inspect Raft groups (for consumer groups, see mrctl consumer)",
		Example: cli.FormatExamples("mrctl group describe 1"),
		Args:    cobra.NoArgs,
		RunE:    cli.RequireSubcommand,
	}

	cmd.AddCommand(&cobra.Command{
		Use:   "describe ID",
		Short: "Show the state reported by each replica of a Raft group",
		Long: `Show the state reported by each replica of a Raft group.

Raft group 1 holds the cluster metadata. To find the Raft group of a partition, see the
GROUP column of "mrctl topic describe".`,
		Example: cli.FormatExamples("mrctl group describe 1"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return cli.UsageError(fmt.Errorf(
					"the Raft group ID must be a number, not %q; for a consumer group, run: %s",
					args[0], usertext.Command("mrctl consumer describe %s", args[0])))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.DescribeGroup(ctx, id)
				if err != nil {
					return err
				}
				g := newRaftGroupDescription(resp)
				return o.PrintJSONOrText(cmd.OutOrStdout(), g, g.writeText)
			})
		},
	})
	return cmd
}

type raftGroupDescription struct {
	RaftGroupID uint64            `json:"group"`
	Topic       string            `json:"topic"`
	Partition   uint32            `json:"partition"`
	Replicas    []replicaStatus   `json:"replicas"`
	LostRanges  []lostOffsetRange `json:"lost"`
}

// lostOffsetRange describes the records that a partition may have lost when "multiraftd recover"
// rebuilt it from a minority of its replicas.
type lostOffsetRange struct {
	// DisasterRecoveryID is the ID that "multiraftd recover" printed when it rebuilt the partition.
	DisasterRecoveryID      string `json:"recovery"`
	FirstPossiblyLostOffset int64  `json:"sure_offset"`
	EndOffsetAfterRecovery  int64  `json:"end_offset"`
	// KnownLossEndOffset is the end of the records that are known to be lost: before the recovery,
	// the cluster had acknowledged all records below this offset. It is 0 if no records are known
	// to be lost.
	KnownLossEndOffset int64 `json:"proven_offset"`
}

func newLostOffsetRanges(lost []*multiraftv1.LostRange) []lostOffsetRange {
	all := []lostOffsetRange{}
	for _, l := range lost {
		all = append(all, lostOffsetRange{
			formatRecoveryID(l.GetRecovery()), l.GetSureOffset(), l.GetEndOffset(), l.GetProvenOffset(),
		})
	}
	return all
}

// formatRecoveryID formats the 64-bit ID of a disaster recovery as "COUNT-DIGEST", the form that
// "multiraftd recover" prints. The high 32 bits count the recoveries and the low 32 bits are a
// digest.
func formatRecoveryID(number uint64) string {
	if number == 0 {
		return ""
	}
	return fmt.Sprintf("%d-%08x", number>>32, uint32(number))
}

func (l *lostOffsetRange) writeText(w io.Writer) {
	fmt.Fprintf(w, "LOST\tin recovery %s: acknowledged records at or above offset %d may have been lost; "+
		"earlier records are intact. Records appended after the recovery start at offset %d.",
		l.DisasterRecoveryID, l.FirstPossiblyLostOffset, l.EndOffsetAfterRecovery)
	if l.KnownLossEndOffset > l.EndOffsetAfterRecovery {
		fmt.Fprintf(w, " Before the recovery, the partition had records up to at least offset %d.",
			l.KnownLossEndOffset-1)
	}
	fmt.Fprintln(w)
}

type replicaStatus struct {
	NodeID         uint64 `json:"node"`
	ReplicaID      uint64 `json:"replica"`
	Role           string `json:"role"`
	Term           uint64 `json:"term"`
	Leader         uint64 `json:"leader"`
	LastIndex      uint64 `json:"last_index"`
	CommitIndex    uint64 `json:"commit"`
	AppliedIndex   uint64 `json:"applied"`
	HighWatermark  int64  `json:"high_watermark"`
	LogStartOffset int64  `json:"log_start"`
	// AppliedEntriesHash is the hash of the applied entries. It is a hexadecimal string because a
	// JSON number cannot hold 64 bits.
	AppliedEntriesHash string `json:"hash"`
	// StateMachineHash is the hash of the data that the state machine has stored, as a hexadecimal
	// string.
	StateMachineHash string   `json:"machine_hash"`
	ClusterVersion   uint32   `json:"version"`
	Voters           []uint64 `json:"voters"`
	Learners         []uint64 `json:"learners"`
	FailureMessage   string   `json:"failure"`

	Quiesced           bool                  `json:"quiet"`
	QueuedMessageCount uint32                `json:"mailbox_messages"`
	StoredRecordBytes  int64                 `json:"record_bytes"`
	LaggingFollowers   []uint64              `json:"lagging"`
	RaftInternals      *replicaRaftInternals `json:"detail"` // null if the replica did not respond
}

type replicaRaftInternals struct {
	VotedFor                 uint64                `json:"vote"`
	StorageGeneration        uint64                `json:"generation"`
	PendingProposals         uint32                `json:"proposals_waiting"`
	PendingLinearizableReads uint32                `json:"reads_waiting"`
	ReadersAwaitingRecords   uint32                `json:"readers_waiting"`
	UnsyncedWrites           uint32                `json:"writes_unsynced"`
	OutgoingSnapshots        uint32                `json:"snapshots_sending"`
	ReceivingSnapshot        bool                  `json:"snapshot_receiving"`
	MemberProgress           []replicationProgress `json:"members"`
	LatestEntries            []logEntrySummary     `json:"entries"`
}

type replicationProgress struct {
	ReplicaID uint64 `json:"replica"`
	NodeID    uint64 `json:"node"`
	Voter     bool   `json:"voter"`
	// State is the leader's Raft replication state for this replica, such as "probe" or
	// "replicate". It is "unspecified" in a status that does not come from the leader.
	State                string `json:"state"`
	MatchIndex           uint64 `json:"match"`
	NextIndex            uint64 `json:"next"`
	RecentlyActive       bool   `json:"active"`
	Paused               bool   `json:"paused"`
	InflightMessages     uint32 `json:"inflight"`
	PendingSnapshotIndex uint64 `json:"pending_snapshot"`
}

type logEntrySummary struct {
	Index         uint64 `json:"index"`
	Term          uint64 `json:"term"`
	Kind          string `json:"kind"`
	ProposalCount uint32 `json:"appends"`
	Bytes         uint32 `json:"bytes"`
	TimeMillis    int64  `json:"time_ms"`
}

func newRaftGroupDescription(g *multiraftv1.DescribeGroupResponse) *raftGroupDescription {
	d := &raftGroupDescription{
		RaftGroupID: g.GetGroupId(),
		Topic:       g.GetTopic(),
		Partition:   g.GetPartition(),
		Replicas:    []replicaStatus{},
		LostRanges:  newLostOffsetRanges(g.GetLost()),
	}

	for _, r := range g.GetReplicas() {
		d.Replicas = append(d.Replicas, replicaStatus{
			NodeID:             r.GetNodeId(),
			ReplicaID:          r.GetReplicaId(),
			Role:               output.EnumName(r.GetRole(), "REPLICA_ROLE_"),
			Term:               r.GetTerm(),
			Leader:             r.GetLeader(),
			LastIndex:          r.GetLastIndex(),
			CommitIndex:        r.GetCommit(),
			AppliedIndex:       r.GetApplied(),
			HighWatermark:      r.GetHighWatermark(),
			LogStartOffset:     r.GetLogStart(),
			AppliedEntriesHash: fmt.Sprintf("%016x", r.GetHash()),
			StateMachineHash:   fmt.Sprintf("%016x", r.GetMachineHash()),
			ClusterVersion:     r.GetVersion(),
			Voters:             output.EmptyIfNil(r.GetVoters()),
			Learners:           output.EmptyIfNil(r.GetLearners()),
			FailureMessage:     r.GetFailure(),
			Quiesced:           r.GetQuiet(),
			QueuedMessageCount: r.GetMailboxMessages(),
			StoredRecordBytes:  r.GetRecordBytes(),
			LaggingFollowers:   output.EmptyIfNil(r.GetLagging()),
			RaftInternals:      newReplicaRaftInternals(r.GetDetail()),
		})
	}

	return d
}

func newReplicaRaftInternals(d *multiraftv1.ReplicaDetail) *replicaRaftInternals {
	if d == nil {
		return nil
	}

	v := &replicaRaftInternals{
		VotedFor:                 d.GetVote(),
		StorageGeneration:        d.GetGeneration(),
		PendingProposals:         d.GetProposalsWaiting(),
		PendingLinearizableReads: d.GetReadsWaiting(),
		ReadersAwaitingRecords:   d.GetReadersWaiting(),
		UnsyncedWrites:           d.GetWritesUnsynced(),
		OutgoingSnapshots:        d.GetSnapshotsSending(),
		ReceivingSnapshot:        d.GetSnapshotReceiving(),
		MemberProgress:           []replicationProgress{},
		LatestEntries:            []logEntrySummary{},
	}

	for _, m := range d.GetMembers() {
		v.MemberProgress = append(v.MemberProgress, replicationProgress{
			m.GetReplicaId(), m.GetNodeId(), m.GetVoter(), output.EnumName(m.GetState(), "MEMBER_STATE_"),
			m.GetMatch(), m.GetNext(), m.GetActive(), m.GetPaused(), m.GetInflight(), m.GetPendingSnapshot(),
		})
	}

	for _, e := range d.GetEntries() {
		v.LatestEntries = append(v.LatestEntries, logEntrySummary{
			e.GetIndex(), e.GetTerm(), e.GetKind(), e.GetAppends(), e.GetBytes(), e.GetTimeMs(),
		})
	}
	return v
}

func (d *raftGroupDescription) writeText(w io.Writer) {
	fmt.Fprintf(w, "GROUP\t%d\n", d.RaftGroupID)
	if d.Topic == "" {
		fmt.Fprintf(w, "HOLDS\tmetadata\n\n")
	} else {
		fmt.Fprintf(w, "HOLDS\t%s/%d\n", d.Topic, d.Partition)
		for i := range d.LostRanges {
			d.LostRanges[i].writeText(w)
		}
		fmt.Fprintln(w)
	}

	fmt.Fprintln(w,
		"NODE\tREPLICA\tROLE\tLEADER\tRAFT-TERM\tRAFT-INDEX\tRAFT-COMMIT\tRAFT-APPLIED-INDEX\tLOG-START-OFFSET\tHIGH-WATERMARK\tHASH\tVOTERS\tLEARNERS\tERRORS")
	for _, r := range d.Replicas {
		failure := r.FailureMessage
		if failure == "" {
			failure = "-"
		}
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\t%s\t%s\t%s\n", r.NodeID, r.ReplicaID, r.Role,
			output.FormatIDOrNone(r.Leader), r.Term, r.LastIndex,
			r.CommitIndex, r.AppliedIndex, r.LogStartOffset, r.HighWatermark, r.AppliedEntriesHash,
			output.FormatList(r.Voters), output.FormatList(r.Learners), failure)
	}

	fmt.Fprintln(w,
		"\nNODE\tQUIET\tMAILBOX\tVOTE\tPROPOSALS\tREADS\tREADERS\tUNSYNCED\tSNAPSHOTS-OUT\tSNAPSHOT-IN\tGENERATION")
	for _, r := range d.Replicas {
		if r.RaftInternals == nil {
			fmt.Fprintf(w, "%d\t%t\t%d\t(no response)\n", r.NodeID, r.Quiesced, r.QueuedMessageCount)
			continue
		}

		v := r.RaftInternals
		fmt.Fprintf(w, "%d\t%t\t%d\t%s\t%d\t%d\t%d\t%d\t%d\t%t\t%d\n", r.NodeID, r.Quiesced, r.QueuedMessageCount,
			output.FormatIDOrNone(v.VotedFor), v.PendingProposals, v.PendingLinearizableReads, v.ReadersAwaitingRecords,
			v.UnsyncedWrites,
			v.OutgoingSnapshots, v.ReceivingSnapshot, v.StorageGeneration)
	}

	for _, r := range d.Replicas {
		if r.Role == "leader" && r.RaftInternals != nil {
			r.RaftInternals.writeProgressAndEntries(w, r.NodeID)
		}
	}
}

// writeProgressAndEntries prints each member's replication progress and the latest log entries, as
// reported by the leader.
func (v *replicaRaftInternals) writeProgressAndEntries(w io.Writer, node uint64) {
	fmt.Fprintf(w, "\nReplication progress, as reported by the leader (node %d):\n\n"+
		"NODE\tREPLICA\tVOTER\tSTATE\tMATCH\tNEXT\tACTIVE\tPAUSED\tINFLIGHT\tSNAPSHOT\n", node)
	for _, m := range v.MemberProgress {
		fmt.Fprintf(w, "%d\t%d\t%t\t%s\t%d\t%d\t%t\t%t\t%d\t%s\n", m.NodeID, m.ReplicaID, m.Voter, m.State,
			m.MatchIndex, m.NextIndex, m.RecentlyActive, m.Paused, m.InflightMessages,
			output.FormatIDOrNone(m.PendingSnapshotIndex))
	}

	fmt.Fprintln(w, "\nLatest Raft log entries:\n\nINDEX\tTERM\tKIND\tAPPENDS\tBYTES\tTIME")
	for _, e := range v.LatestEntries {
		at := "-"
		if e.TimeMillis != 0 {
			at = time.UnixMilli(e.TimeMillis).UTC().Format("2006-01-02T15:04:05.000Z")
		}
		fmt.Fprintf(w, "%d\t%d\t%s\t%d\t%d\t%s\n", e.Index, e.Term, e.Kind, e.ProposalCount, e.Bytes, at)
	}
}
