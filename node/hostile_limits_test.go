package node

import (
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

func TestListenersAdvertiseHTTP2Limits(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		l := startInProcessCluster(t)
		for addr, want := range map[string]map[http2.SettingID]uint32{
			l.clientAddr(1): {
				http2.SettingMaxConcurrentStreams: 1000,
				http2.SettingMaxHeaderListSize:    8 << 10,
				http2.SettingInitialWindowSize:    8 << 20,
			},
			l.peerAddr(1): {
				http2.SettingMaxConcurrentStreams: 16,
				http2.SettingMaxHeaderListSize:    8 << 10,
				http2.SettingInitialWindowSize:    8 << 20,
			},
		} {
			c := l.dialRawHTTP2(addr)
			l.must(c.Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
				if len(seen.Settings) == 0 {
					return false
				}

				for id, v := range want {
					if seen.Settings[id] != v {
						t.Errorf("listener %s: HTTP/2 setting %v = %d, want %d", addr, id, seen.Settings[id], v)
					}
				}
				return true
			}))
		}
	})
}

// endlessZerosCompressor is a gRPC compressor that decompresses any input to an endless stream of
// zeros. It stands in for a compressor that a program which embeds a node might register globally.
type endlessZerosCompressor struct{ decompressedBytes atomic.Int64 }

func (*endlessZerosCompressor) Name() string { return "bomb" }

func (*endlessZerosCompressor) Compress(w io.Writer) (io.WriteCloser, error) {
	return nil, fmt.Errorf("a bomb does not shrink")
}

func (b *endlessZerosCompressor) Decompress(io.Reader) (io.Reader, error) { return b, nil }

func (b *endlessZerosCompressor) Read(p []byte) (int, error) {
	clear(p)
	b.decompressedBytes.Add(int64(len(p)))
	return len(p), nil
}

var registeredZerosCompressor = new(endlessZerosCompressor)

// gRPC's compressor registry is global, and must be set up before any server starts.
func init() { encoding.RegisterCompressor(registeredZerosCompressor) }

func TestDecompressionStopsAtLimit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// The largest message grows with the node's memory, and has 17 MiB here.
		l := startInProcessCluster(t, func(cfg *Config) { cfg.MemoryBytes = 512 << 20 })
		for addr, path := range map[string]string{
			l.clientAddr(1): appendPath,
			l.peerAddr(1):   "/multiraft.raft.v1.RaftService/Exchange",
		} {
			before := registeredZerosCompressor.decompressedBytes.Load()
			c := l.dialRawHTTP2(addr)
			id, err := c.OpenStream(path, hpack.HeaderField{Name: "grpc-encoding", Value: "bomb"})
			l.must(err)
			l.must(c.Send(id, append(guardtest.GRPCLengthPrefix(true, 20), make([]byte, 20)...), true))
			l.must(c.Await(l.ctx, func(seen *guardtest.ReceivedFrames) bool {
				end := seen.StreamOutcomes[id]
				if end != "" && end[:2] != "8 " {
					t.Errorf("compression bomb to %s ended with %q, want code 8 (ResourceExhausted)", path, end)
				}
				return end != ""
			}))

			if n := registeredZerosCompressor.decompressedBytes.Load() - before; n < 16<<20 || n > 32<<20 {
				t.Errorf("compression bomb to %s was decompressed to %d MiB, want 16 to 32", path, n>>20)
			}
		}
		l.appendRecord()
	})
}

func TestInvalidCommitIndexStopsOnlyOneReplica(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		l := startInProcessCluster(t)
		s := &hostileClient{inProcessCluster: l, conns: map[string]*grpc.ClientConn{}}
		s.leader, s.follower = l.leaderAndFollower()
		before := l.awaitReplicasInSync()
		victim := l.Nodes[s.follower]
		group := l.partitionRaftGroup
		shown := func(g raftcore.GroupID) *actors.Status {
			if h, ok := victim.core.Table().Replica(g); ok && h.Status.Load() != nil {
				return h.Status.Load()
			}
			// The failed replica is gone, and its replacement has not started yet.
			return &actors.Status{}
		}

		first := shown(group).Replica
		// Resend the forged heartbeat until the node has stopped (quarantined) the replica. A heartbeat
		// can be lost, because the real leader reconnects and its stream replaces the forged one.
		for l.counterValue(s.follower, "raft_quarantines_total", "") == 0 {
			s.sendTooHighCommitIndex(victim)
			testkit.AdvanceClock(t, 10*time.Millisecond)
		}

		if shown(raftcore.MetadataGroup).Failure != "" {
			t.Error(
				"an invalid commit index also stopped the metadata replica, want only the partition replica stopped")
		}

		for range 20 {
			l.appendRecord()
		}

		testkit.Eventually(l.t, "a replacement replica is a voter", func() bool {
			now := shown(group)
			return now.Replica != first && slices.Contains(now.VoterIDs, now.Replica) && !now.Joint
		})

		after := l.awaitReplicasInSync()
		if after[group].Applied < before[group].Applied+20 {
			t.Errorf("20 appends changed the status from %+v to %+v, want at least 20 more entries applied",
				before[group], after[group])
		}
		l.assertAppendedRecordsStored()
	})
}

// sendTooHighCommitIndex impersonates the leader and sends a heartbeat to the victim
// node. The heartbeat's commit index is beyond the end of the victim's log.
func (s *hostileClient) sendTooHighCommitIndex(victim *Node) {
	s.t.Helper()
	h, _ := victim.core.Table().Replica(s.partitionRaftGroup)
	b := h.Status.Load()
	lead, _ := s.Nodes[s.leader].core.Table().Replica(s.partitionRaftGroup)
	f := &raftv1.Frame{
		Heartbeats: []*raftv1.GroupHeartbeat{{
			GroupId:     uint64(s.partitionRaftGroup),
			FromReplica: uint64(lead.Status.Load().Replica),
			ToReplica:   uint64(b.Replica),
			Term:        b.Term,
			Commit:      1 << 40,
		}},
	}
	s.must(s.sendFrame(s.leader, s.follower, f))
}
