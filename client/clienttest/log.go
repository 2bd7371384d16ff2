package clienttest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const defaultRetryAfterMillis = 2

// errConnectionBroken ends an RPC with the status of a lost connection.
var errConnectionBroken = status.Error(codes.Unavailable, "clienttest: connection broken")

type logService struct {
	multiraftv1.UnimplementedLogServiceServer
	cluster *Cluster
	nodeID  uint64
}

func (s *logService) InitProducer(
	context.Context, *multiraftv1.InitProducerRequest,
) (*multiraftv1.InitProducerResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	s.cluster.lastProducerID++
	return &multiraftv1.InitProducerResponse{ProducerId: s.cluster.lastProducerID}, nil
}

func (s *logService) Append(rpc grpc.BidiStreamingServer[multiraftv1.AppendRequest, multiraftv1.AppendResponse]) error {
	for {
		req, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}

		resp := &multiraftv1.AppendResponse{}
		var broken error
		for _, item := range req.GetItems() {
			res, err := s.handleAppendItem(item)
			if err != nil {
				broken = err
				break
			}
			if res != nil {
				resp.Results = append(resp.Results, res)
			}
		}

		if len(resp.Results) > 0 {
			if err := rpc.Send(resp); err != nil {
				return err
			}
		}

		if broken != nil {
			return broken
		}
	}
}

func (s *logService) AppendOnce(
	ctx context.Context, req *multiraftv1.AppendOnceRequest,
) (*multiraftv1.AppendOnceResponse, error) {
	res, err := s.handleAppendItem(req.GetItem())
	if err != nil {
		return nil, err
	}
	if res == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if e := res.GetError(); e != nil {
		return nil, toStatusError(e)
	}
	return &multiraftv1.AppendOnceResponse{Receipt: res.GetReceipt()}, nil
}

// handleAppendItem stores the batch of one append request, or injects a fault. A nil result means
// that the request gets no response. An error ends the gRPC stream.
func (s *logService) handleAppendItem(item *multiraftv1.AppendItem) (*multiraftv1.AppendResult, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	p, refused := s.findPartition(item)
	fault := None
	if refused == nil {
		fault = s.cluster.faultToInject(Call{Node: s.nodeID, Partition: item.GetPartition()})
		refused = s.appendRejectionError(p, fault)
	}
	if fault == BreakBefore {
		return nil, errConnectionBroken
	}

	var receipt *multiraftv1.Receipt
	if refused == nil {
		receipt, refused = p.validateAndAppend(item)
	}

	switch fault {
	case BreakAfter:
		return nil, errConnectionBroken
	case SwallowedReply:
		return nil, nil
	case UnknownStored:
		receipt = nil
		refused = newAppendError(codes.Aborted, "OUTCOME_UNKNOWN",
			"the node lost partition leadership during the append", defaultRetryAfterMillis)
	}

	if refused != nil {
		if refused.GetRetryAfterMs() > 0 && s.cluster.retryAfterMillis > 0 {
			refused.RetryAfterMs = s.cluster.retryAfterMillis
		}
		return &multiraftv1.AppendResult{
			RequestId: item.GetRequestId(),
			Outcome:   &multiraftv1.AppendResult_Error{Error: refused},
		}, nil
	}

	return &multiraftv1.AppendResult{
		RequestId: item.GetRequestId(),
		Outcome:   &multiraftv1.AppendResult_Receipt{Receipt: receipt},
	}, nil
}

func batchFromAppendItem(item *multiraftv1.AppendItem) []byte {
	if item.GetRecords() == nil {
		return item.GetBatch()
	}

	var rs []recordbatch.Record
	for _, r := range item.GetRecords().GetRecords() {
		rs = append(rs, recordbatch.Record{Key: r.Key, Value: r.Value, TimestampMillis: r.GetTimestampMs()})
	}

	b, err := recordbatch.Encode(nil, recordbatch.None, rs)
	if err != nil {
		return nil // validateAndAppend rejects nil as an invalid batch
	}
	return b
}

func (s *logService) findPartition(item *multiraftv1.AppendItem) (*partition, *multiraftv1.AppendError) {
	t := s.cluster.topicByID(item.GetTopicId())
	if t == nil {
		return nil, newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such topic", 0)
	}
	if int(item.GetPartition()) >= len(t.partitions) {
		return nil, newAppendError(codes.NotFound, "UNKNOWN_PARTITION", "no such partition", 0)
	}
	return t.partitions[item.GetPartition()], nil
}

func (s *logService) appendRejectionError(p *partition, f Fault) *multiraftv1.AppendError {
	switch {
	case f == NoLeader || p.leaderNodeID == 0:
		return newAppendError(codes.Unavailable, "NO_LEADER", "a leader election is in progress",
			defaultRetryAfterMillis)
	case f == NotLeader || p.leaderNodeID != s.nodeID && !s.cluster.nonLeadersAcceptAppends:
		e := newAppendError(codes.Unavailable, "NOT_LEADER", "another node is the leader", defaultRetryAfterMillis)
		e.Metadata = map[string]string{
			"leader_id":   strconv.FormatUint(p.leaderNodeID, 10),
			"leader_addr": s.cluster.nodes[p.leaderNodeID-1].addr,
		}
		return e
	case f == Overloaded:
		return newAppendError(codes.ResourceExhausted, "OVERLOADED", "the node is overloaded: too much data in flight",
			defaultRetryAfterMillis)
	case f == DiskFull:
		return newAppendError(codes.ResourceExhausted, "DISK_FULL", "the disk is nearly full", defaultRetryAfterMillis)
	case f == TooLarge:
		return newAppendError(codes.InvalidArgument, "BATCH_TOO_LARGE", "the batch is too large", 0)
	case f == VersionUnknown:
		return newAppendError(codes.FailedPrecondition, "UPGRADE_INCOMPLETE", "the cluster version is not known yet", 0)
	case f == Denied:
		return accessDeniedError("write")
	case f == UnknownLost:
		return newAppendError(codes.Aborted, "OUTCOME_UNKNOWN", "the node lost partition leadership during the append",
			defaultRetryAfterMillis)
	}
	return nil
}

// accessDeniedError returns the error for a topic operation that no ACL allows.
func accessDeniedError(operation string) *multiraftv1.AppendError {
	return newAppendError(codes.PermissionDenied, "NOT_ALLOWED",
		"User:test may not "+operation+" this topic: no ACL allows it", 0)
}

// toStatusError converts an AppendError to the equivalent gRPC status error.
func toStatusError(e *multiraftv1.AppendError) error {
	details := []protoadapt.MessageV1{
		&errdetails.ErrorInfo{Reason: e.GetReason(), Domain: "multiraft", Metadata: e.GetMetadata()},
	}
	if ms := e.GetRetryAfterMs(); ms > 0 {
		details = append(details, &errdetails.RetryInfo{
			RetryDelay: durationpb.New(time.Duration(ms) * time.Millisecond),
		})
	}

	st, err := status.New(codes.Code(e.GetCode()), e.GetMessage()).WithDetails(details...)
	if err != nil {
		return err
	}
	return st.Err()
}

func (s *logService) Describe(
	_ context.Context, req *multiraftv1.DescribeRequest,
) (*multiraftv1.DescribeResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	s.cluster.describeRequestCount++
	t := s.cluster.topics[req.GetName()]
	if req.GetTopicId() != 0 {
		t = s.cluster.topicByID(req.GetTopicId())
	}
	if t == nil {
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC",
			"topic "+req.GetName()+" does not exist", 0))
	}

	for _, p := range req.GetPartitions() {
		if int(p) >= len(t.partitions) {
			return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_PARTITION", fmt.Sprintf(
				"topic %s has partitions 0 to %d; partition %d does not exist", t.name, len(t.partitions)-1, p), 0))
		}
	}

	resp := &multiraftv1.DescribeResponse{
		Name:            t.name,
		TopicId:         t.id,
		PartitionCount:  uint32(len(t.partitions)),
		RecordBytesMax:  s.cluster.recordBytesMax,
		BatchBytesMax:   s.cluster.batchBytesMax,
		RetentionMs:     t.retention.GetRetentionMs(),
		RetentionBytes:  t.retention.GetRetentionBytes(),
		TakesCompressed: true,
		Settings:        t.topicConfigs,
		Compacting:      t.compactionEnabled,

		TakesExpectedOffset: true,
		RestoreState:        t.restoreState,
	}

	for i, p := range t.partitions {
		if named := req.GetPartitions(); len(named) > 0 && !slices.Contains(named, uint32(i)) {
			continue
		}

		resp.Partitions = append(resp.Partitions, &multiraftv1.PartitionInfo{
			Partition:     uint32(i),
			GroupId:       uint64(i + 2),
			Leader:        p.leaderNodeID,
			Term:          1,
			Replicas:      s.cluster.nodes.replicaNodeIDs(p),
			HighWatermark: p.nextOffset,
			LogStart:      p.logStartOffset,
		})
	}

	for _, n := range s.cluster.nodes {
		resp.Nodes = append(resp.Nodes, s.cluster.nodeAddress(n))
	}
	return resp, nil
}
