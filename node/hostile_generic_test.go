package node

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

// hostileClient sends invalid requests to a cluster. It has all the information that an outside
// attacker could obtain: IDs, Raft terms and the nodes' start numbers (restart counters).
type hostileClient struct {
	*inProcessCluster
	leader, follower, secondFollower raftcore.NodeID
	conns                            map[string]*grpc.ClientConn
	// stoppedNodeHeader is the message header of secondFollower, saved before that node is stopped.
	stoppedNodeHeader *raftv1.Header
	stoppedReplicaID  uint64
}

func newHostileClient(l *inProcessCluster) *hostileClient {
	s := &hostileClient{inProcessCluster: l, conns: map[string]*grpc.ClientConn{}}
	s.leader, s.follower = l.leaderAndFollower()
	s.secondFollower = 6 - s.leader - s.follower
	// Restart secondFollower once, which increments its start number (restart counter). Test cases
	// can then send the earlier number as an outdated one.
	l.Stop(s.secondFollower)
	l.Start(s.secondFollower)
	return s
}

func (s *hostileClient) stopSecondFollower() {
	s.stoppedNodeHeader, s.stoppedReplicaID =
		s.peerIdentityHeader(s.secondFollower), uint64(s.replicaStatus(s.secondFollower, s.partitionRaftGroup).Replica)
	s.Stop(s.secondFollower)
}

func (s *hostileClient) cachedConn(addr string) *grpc.ClientConn {
	if s.conns[addr] == nil {
		s.conns[addr] = s.dial(addr)
	}
	return s.conns[addr]
}

func (s *hostileClient) raftClient(id raftcore.NodeID) raftv1.RaftServiceClient {
	return raftv1.NewRaftServiceClient(s.cachedConn(s.peerAddr(id)))
}

func (s *hostileClient) logClient() multiraftv1.LogServiceClient {
	return multiraftv1.NewLogServiceClient(s.cachedConn(s.clientAddr(s.follower)))
}

func (s *hostileClient) adminClient() multiraftv1.AdminServiceClient {
	return multiraftv1.NewAdminServiceClient(s.cachedConn(s.clientAddr(s.follower)))
}

func (s *hostileClient) followerID() raftcore.NodeID { return s.follower }
func (s *hostileClient) leaderID() raftcore.NodeID   { return s.leader }

func (s *hostileClient) allCases() (all []invalidInputCase) {
	all = append(all, s.casesForEveryRPC()...)
	all = append(all, s.invalidAppendEntriesCases()...)
	all = append(all, s.invalidRequestVoteCases()...)
	all = append(all, s.invalidInstallSnapshotCases()...)
	all = append(all, s.invalidHandshakeCases()...)
	all = append(all, s.harmfulRaftMessageCases()...)
	all = append(all, s.casesThatWouldPanicRaft()...)
	all = append(all, s.malformedFrameCases()...)
	all = append(all, s.inconsistentRaftMessageCases()...)
	all = append(all, s.invalidAppendCases()...)
	all = append(all, s.invalidReadCases()...)
	all = append(all, s.invalidAdminCases()...)
	all = append(all, s.invalidMeasureLagCases()...)
	return append(all, s.invalidNodeAdminCases()...)
}

// Names of the inputs in testdata/hostile.md that apply to any RPC.
const (
	malformedInputName       = "bytes that are no message"
	oversizedInputName       = "a message above the limit"
	compressionBombInputName = "a small message that inflates above the limit"
	wrongListenerInputName   = "on the other address"
)

// rawCodec is a gRPC codec that sends arbitrary bytes.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (rawCodec) Unmarshal(mem.BufferSlice, any) error { return nil }

// callWithRawBytes calls a method with b as its only message, and returns the call's error.
func (s *hostileClient) callWithRawBytes(addr, method string, b []byte) error {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()

	stream, err := s.cachedConn(addr).NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method,
		grpc.ForceCodecV2(rawCodec{}))
	if err != nil {
		return err
	}
	if err := stream.SendMsg(b); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}

	for err == nil {
		err = stream.RecvMsg(new([]byte))
	}

	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// gzippedZeros20MiB returns 20 MiB of zeros, compressed with gzip. The result is cached, because
// the compression takes over a second with the race detector.
var gzippedZeros20MiB = sync.OnceValue(func() []byte { return gzipBytes(make([]byte, 20<<20)) })

// sendCompressionBomb sends a request of a few KiB that decompresses to 20 MiB.
func (s *hostileClient) sendCompressionBomb(addr, method string) error {
	// Compress before dialing. Compression is slow, and the node closes a connection whose
	// handshake takes too long.
	bomb := gzippedZeros20MiB()
	return s.sendRawStream(addr, method, append(guardtest.GRPCLengthPrefix(true, len(bomb)), bomb...),
		hpack.HeaderField{Name: "grpc-encoding", Value: "gzip"})
}

// sendRawStream sends data as the body of a call on a new connection, and returns the call's error.
func (s *hostileClient) sendRawStream(addr, method string, data []byte, headers ...hpack.HeaderField) error {
	conn, err := testkit.NetworkOf(s.t).From(hostileSourceIP).Dial(s.ctx, addr)
	if err != nil {
		return err
	}

	c := guardtest.NewClient(conn)
	defer c.Close()

	id, err := c.OpenStream(method, headers...)
	if err != nil {
		return err
	}
	if err := c.Send(id, data, true); err != nil {
		return err
	}

	var end string
	if err := c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
		end = seen.StreamOutcomes[id]
		return end != ""
	}); err != nil {
		return err
	}

	number, text, _ := strings.Cut(end, " ")
	var code codes.Code
	if err := code.UnmarshalJSON([]byte(number)); err != nil {
		return fmt.Errorf("parsing the gRPC code of stream outcome %q: %w", end, err)
	}
	return status.Error(code, text)
}

// gzipBytes compresses b. Writes to a bytes.Buffer cannot fail.
func gzipBytes(b []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(b)
	_ = w.Close()
	return out.Bytes()
}

// casesForEveryRPC returns the invalid inputs that apply to any RPC, for every method.
func (s *hostileClient) casesForEveryRPC() (all []invalidInputCase) {
	for _, svc := range grpcServices {
		oversizedBytes := 66 << 20 // more than the largest batch
		if svc.name == "RaftService" {
			oversizedBytes = 20 << 20
		}

		addr := s.clientAddr
		elsewhere := s.peerAddr
		if svc.peer {
			addr = s.peerAddr
			elsewhere = s.clientAddr
		}

		var methods []string
		for _, m := range svc.desc.Methods {
			methods = append(methods, m.MethodName)
		}

		for _, m := range svc.desc.Streams {
			methods = append(methods, m.StreamName)
		}

		for i, m := range methods {
			rpc := svc.name + "." + m
			path := "/" + svc.desc.ServiceName + "/" + m
			add := func(input string, send func() error) {
				all = append(all, invalidInputCase{rpc, input, s.followerID, send})
			}
			add(malformedInputName, func() error {
				return s.callWithRawBytes(addr(s.follower), path, []byte{0xff, 0xff})
			})
			add(oversizedInputName, func() error {
				// The node must reject the message by its length, without waiting for the data.
				return s.sendRawStream(addr(s.follower), path, guardtest.GRPCLengthPrefix(false, oversizedBytes))
			})
			add(compressionBombInputName, func() error { return s.sendCompressionBomb(addr(s.follower), path) })

			if i == 0 {
				add(wrongListenerInputName, func() error {
					return s.callWithRawBytes(elsewhere(s.follower), path, nil)
				})
			}
		}
	}
	return all
}
