package main

import (
	"math/rand/v2"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// loweredLimits holds lowered limits for queues, store commits, entries, actor loop iterations,
// network frames and reads. A simulation's load is small, so it would never reach the production
// limits. All nodes use the same values, as in a real cluster. Zero means the production default.
//
// simConfig and snapshotConfig set the sizes of entries, caches, snapshot chunks and the metadata
// log. The following limits are not lowered:
//
//   - Limits that only a malicious peer reaches: raftcore's limits on terms, voters and entries per
//     message, and the largest snapshot chunk, record and node report. Fuzz targets and the tests
//     with malicious peers in package node cover them.
//   - Limits of gRPC, connections, admission control and tracing, which the simulator does not run.
//   - Retry counts, timeouts and lag thresholds, such as those of elections and leadership
//     transfers.
//   - Metadata validation limits (metadata/limits.go), which reject a request and never queue it.
//   - Limits that must fit the largest entry (the size of a Raft message, BatchBytesMax). A test of
//     package node sends such an entry through all of them.
type loweredLimits struct {
	storeCommitBytesMax     int
	messagesPerIterationMax int // messages per loop iteration of a replica or log writer
	lowDiskAppendBytesMax   int
	indexRowsPerReadMax     int // rows of the store's index that one read may scan
	concurrentSnapshotsMax  int // concurrent outgoing snapshots per node
	peerSendDelayMillis     int // how long messages for a peer are buffered before they are sent
	catchUpWindowBytes      int
	raftLimits              raftcore.Limits
	controllerLimits        actors.PlanLimits
	nodeLimits              dispatch.Limits
	transportLimits         transport.OutboxLimits
}

// randomLimits picks random low values for some limits. Each limit is lowered independently, with a
// probability of one third. Lowering all of them together would test less: the tightest limit would
// throttle the load, so the other limits would never be hit.
func randomLimits(seed uint64) (l loweredLimits) {
	rnd := rand.New(rand.NewPCG(seed, 7))
	lower := func(to *int, lo, hi int) {
		if n := lo + rnd.IntN(hi-lo+1); rnd.IntN(3) == 0 {
			*to = n
		}
	}

	bytes := func(to *uint64, lo, hi int) {
		n := 0
		lower(&n, lo, hi)
		*to = uint64(n)
	}

	lower(&l.storeCommitBytesMax, 1, 2000)
	lower(&l.messagesPerIterationMax, 1, 8)
	lower(&l.lowDiskAppendBytesMax, 100, 1000)
	lower(&l.indexRowsPerReadMax, 2, 6)
	bytes(&l.raftLimits.AppendBytesMax, 1, 1000)
	lower(&l.raftLimits.AppendsInFlightMax, 1, 4)

	if l.raftLimits.AppendBytesMax > 0 {
		// AppendBytesMax was lowered, so allow at least four appends in flight. With fewer, such
		// small appends could not commit a backlog of hundreds of entries within progressTimeout.
		if l.raftLimits.AppendsInFlightMax > 0 {
			l.raftLimits.AppendsInFlightMax = 4
		}
		// InFlightBytesMax must be at least AppendBytesMax.
		bytes(&l.raftLimits.InFlightBytesMax, 1000, 3000)
	}

	// Keep the send queue to a peer large enough for one Raft group's in-flight appends, as it is
	// by default. Otherwise the queue would drop appends. Each response would then make the leader
	// resend all in-flight appends, which would overflow the queue again, forever.
	if l.raftLimits.InFlightBytesMax > 0 {
		lower(&l.transportLimits.QueueBytesMax, 12_000, 24_000)
	}

	bytes(&l.raftLimits.UncommittedBytesMax, 500, 3000)
	bytes(&l.raftLimits.ApplyingBytesMax, 200, 1500)
	lower(&l.controllerLimits.TargetsOpen, 1, 2)
	lower(&l.controllerLimits.Commands, 1, 2)
	lower(&l.controllerLimits.Confirmations, 1, 2)
	lower(&l.controllerLimits.Transfers, 1, 1)
	lower(&l.controllerLimits.Balance, 1, 1)
	lower(&l.nodeLimits.StartingMax, 1, 2)
	lower(&l.nodeLimits.WakesPerTick, 1, 2)
	lower(&l.nodeLimits.ElectionsPerTick, 1, 2)
	lower(&l.nodeLimits.LedPerReportMax, 1, 2)
	lower(&l.nodeLimits.FailedPerReportMax, 1, 1)
	lower(&l.nodeLimits.DeletedPerReportMax, 1, 2)
	lower(&l.transportLimits.ExtraBytesForNonAppends, 50, 500)
	lower(&l.transportLimits.FrameTargetBytes, 1, 1000)
	lower(&l.transportLimits.BulkEnvelopeBytesMin, 50, 500)
	lower(&l.transportLimits.BytesAssumedLostOnDisconnect, 2000, 10_000)

	// A Raft group sends a control message when it goes idle and stops its heartbeats. Several Raft
	// groups may do so at the same time, so leave room for about one message per Raft group.
	lower(&l.transportLimits.ControlMessagesMax, 5, 6)
	lower(&l.concurrentSnapshotsMax, 1, 1)
	lower(&l.peerSendDelayMillis, 1, 30)
	lower(&l.nodeLimits.LeadsToldMax, 1, 2)
	lower(&l.catchUpWindowBytes, 4000, 16_000)
	lower(&l.nodeLimits.GroupsPerQueryMax, 1, 2)
	return l
}
