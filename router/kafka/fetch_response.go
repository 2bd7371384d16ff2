package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/kafka/internal/fetchsession"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// isolationReadCommitted is the isolation level of a consumer that skips aborted transactions.
const isolationReadCommitted = 1

// These constants identify the tagged fields of a Fetch response.
const (
	tagDivergingEpoch = 0 // a tag of each partition entry
	tagCurrentLeader  = 1 // a tag of each partition entry
	tagNodeEndpoints  = 0 // a tag of the response as a whole
)

// fetchErrorCode returns the error code for one partition of a Fetch. The Java consumer handles
// only certain codes, and throws an exception for all others, even retriable ones. fetchErrorCode
// therefore replaces other transient errors with NOT_LEADER_OR_FOLLOWER.
func fetchErrorCode(err error, version int16) int16 {
	if kafkaErr, ok := errors.AsType[*kerr.Error](err); ok {
		return kafkaErr.Code
	}

	switch code := handler.CodeOf(err); code {
	case kerr.OffsetOutOfRange.Code, kerr.UnknownTopicOrPartition.Code, kerr.TopicAuthorizationFailed.Code,
		kerr.UnknownServerError.Code:
		return code
	case kerr.KafkaStorageError.Code:
		if version >= fetchStorageErrorMinVersion {
			return code
		}
	}

	return kerr.NotLeaderForPartition.Code
}

// sessionErrorResponse returns the response to a request that the fetch session cache rejected.
func sessionErrorResponse(err error) kmsg.Response {
	resp := kmsg.NewPtrFetchResponse()
	switch {
	case errors.Is(err, fetchsession.ErrInvalidEpoch):
		resp.ErrorCode = kerr.InvalidFetchSessionEpoch.Code
	case errors.Is(err, fetchsession.ErrTopicIDMismatch):
		resp.ErrorCode = kerr.FetchSessionTopicIDError.Code
	default:
		resp.ErrorCode = kerr.FetchSessionIDNotFound.Code
	}
	return resp
}

// responseFromResults builds the Fetch response, and records in the fetch session what the client
// is sent. As in Kafka, the partitions keep the session's order, except that unknown and denied
// partitions come last.
func (f *activeFetch) responseFromResults(ctx context.Context) *fetchResponse {
	resp := &fetchResponse{
		FetchResponse: kmsg.NewPtrFetchResponse(),
		records:       make([]*broker.Records, 0, len(f.results)),
	}
	resp.SessionID, resp.ThrottleMillis = f.session.ID(), f.chargeFetchQuota(ctx)
	slices.SortFunc(f.results, func(a, b fetchResult) int {
		switch {
		case a.unknownOrDenied == b.unknownOrDenied:
			return fetchsession.CompareReadOrder(a.partition, b.partition)
		case a.unknownOrDenied:
			return 1
		}
		return -1
	})

	partitions := make([]kmsg.FetchResponseTopicPartition, 0, len(f.results))
	var topic *fetchsession.Topic
	firstOfTopic, client := 0, traffic.ClientOf(ctx)
	for i := range f.results {
		r := &f.results[i]
		if f.consumerLocation != rackIgnored {
			f.redirectToLeader(r)
		}

		outcome := fetchsession.ReadResult{
			LogStart:      r.logStart,
			LastStable:    r.lastStable,
			HighWatermark: r.highWatermark,
			HasRecords:    r.records != nil || r.deferred != nil,
			Failed:        r.errorCode != 0 || r.divergence != nil || r.preferredReplica != 0,
		}
		if !f.session.RecordReadResult(r.partition, outcome) {
			continue
		}

		if r.partition.Topic != topic {
			topic = r.partition.Topic
			firstOfTopic = len(partitions)
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: topic.Name, TopicID: topic.ID})
		}

		partitions = append(partitions, f.responsePartition(r, resp))
		if r.deferred != nil {
			resp.deferred = append(resp.deferred, deferredPart{read: r.deferred, partitionIndex: len(resp.records)})
		}
		if r.records != nil {
			f.broker.CountSent(client, r.records)
		}
		resp.records = append(resp.records, r.records)
		resp.Topics[len(resp.Topics)-1].Partitions = partitions[firstOfTopic:]
	}

	return resp
}

// responsePartition converts one partition's result to its entry in the Fetch response, without the
// records.
func (f *activeFetch) responsePartition(r *fetchResult, resp *fetchResponse) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	p.Partition = r.partition.Index
	p.ErrorCode = r.errorCode
	p.HighWatermark = r.highWatermark
	p.LastStableOffset = r.lastStable
	p.LogStartOffset = r.logStart
	if r.preferredReplica != 0 {
		p.PreferredReadReplica = r.preferredReplica
	}

	switch {
	case r.divergence != nil:
		p.DivergingEpoch.Epoch = handler.LeaderEpoch(r.divergence.Term)
		p.DivergingEpoch.EndOffset = int64(r.divergence.EndOffset)
	case r.unknownOrDenied && r.errorCode != kerr.InconsistentTopicID.Code,
		r.errorCode == 0 && f.req.IsolationLevel == isolationReadCommitted:
		// Kafka sends an empty list of aborted transactions for an unknown or denied partition, and
		// for a successful read_committed fetch. Otherwise it sends null.
		p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	case r.errorCode == kerr.NotLeaderForPartition.Code, r.errorCode == kerr.FencedLeaderEpoch.Code:
		if f.req.Version >= fetchLeaderHintMinVersion && r.metadata != nil {
			f.addLeaderHint(r.metadata, &p, resp)
		}
	}

	return p
}

// addLeaderHint names the partition's leader in p and adds the leader's address to resp (KIP-951).
// It does nothing if the leader is unknown or has no address on this listener.
func (f *activeFetch) addLeaderHint(
	partition *metav1.Partition, p *kmsg.FetchResponseTopicPartition, resp *fetchResponse,
) {
	leader := f.broker.Partition(partition).Leader
	node, _ := f.broker.Table().Meta.Node(leader.Node) // an unknown node is nil and has no address
	b, ok := f.metadataLookup.BrokerForNode(node)
	if !ok {
		return
	}

	p.CurrentLeader.LeaderID = b.NodeID
	p.CurrentLeader.LeaderEpoch = handler.LeaderEpoch(leader.Term)
	i, listed := slices.BinarySearchFunc(resp.Brokers, b.NodeID, func(e kmsg.FetchResponseBroker, id int32) int {
		return cmp.Compare(e.NodeID, id)
	})
	if !listed {
		resp.Brokers = slices.Insert(resp.Brokers, i, kmsg.FetchResponseBroker{
			NodeID: b.NodeID,
			Host:   b.Host,
			Port:   b.Port,
			Rack:   b.Rack,
		})
	}
}

// fetchResponse is a Fetch response that is sent without copying its records. The records field
// holds them, and the RecordBatches fields of the embedded FetchResponse are ignored.
type fetchResponse struct {
	*kmsg.FetchResponse
	// One element per partition, in response order; nil if the partition has no records.
	records  []*broker.Records
	deferred []deferredPart // in response order; encodeInto sets their positions
}

// deferredBytes returns the size of the records that encodeInto leaves out. The receiver may be nil.
func (f *fetchResponse) deferredBytes() (n int) {
	for i := 0; f != nil && i < len(f.deferred); i++ {
		n += f.deferred[i].read.Bytes
	}
	return n
}

// batches returns the record batches of all partitions. The receiver may be nil.
func (f *fetchResponse) batches() [][]byte {
	if f == nil {
		return nil
	}

	var all [][][]byte
	for _, r := range f.records {
		if r != nil {
			all = append(all, r.Batches)
		}
	}
	return slices.Concat(all...)
}

// releaseRecordBuffers returns the read buffers to their pool. The response remains valid, without
// records.
func (f *fetchResponse) releaseRecordBuffers() {
	for _, r := range f.records {
		if r != nil {
			r.Release()
			r.Batches = nil
		}
	}
	clear(f.records)
}

// encodeInto encodes the response into m. For the supported versions and the fields in use, it
// produces the same bytes as kmsg.FetchResponse.AppendTo, but does not copy the records.
func (f *fetchResponse) encodeInto(m *outgoing.Message) {
	flexible := f.IsFlexible()
	m.CopiedBytes = binary.BigEndian.AppendUint32(m.CopiedBytes, uint32(f.ThrottleMillis))
	if f.Version >= 7 {
		m.CopiedBytes = binary.BigEndian.AppendUint16(m.CopiedBytes, uint16(f.ErrorCode))
		m.CopiedBytes = binary.BigEndian.AppendUint32(m.CopiedBytes, uint32(f.SessionID))
	}

	m.CopiedBytes = appendLength(m.CopiedBytes, len(f.Topics), flexible)
	index, deferred := 0, f.deferred
	for i := range f.Topics {
		t := &f.Topics[i]
		switch {
		case f.Version >= fetchTopicIDMinVersion:
			m.CopiedBytes = append(m.CopiedBytes, t.TopicID[:]...)
		case flexible:
			m.CopiedBytes = appendCompactString(m.CopiedBytes, t.Topic)
		default:
			m.CopiedBytes = append(binary.BigEndian.AppendUint16(m.CopiedBytes, uint16(len(t.Topic))), t.Topic...)
		}

		m.CopiedBytes = appendLength(m.CopiedBytes, len(t.Partitions), flexible)
		for j := range t.Partitions {
			encodeFetchPartitionHeader(m, &t.Partitions[j], f.Version, flexible)
			if len(deferred) > 0 && deferred[0].partitionIndex == index {
				m.CopiedBytes = appendLength(m.CopiedBytes, deferred[0].read.Bytes, flexible)
				deferred[0].position, deferred = m.Len(), deferred[1:]
			} else {
				encodeRecords(m, f.records[index], flexible)
			}

			if index++; flexible {
				m.CopiedBytes = appendFetchPartitionTags(m.CopiedBytes, &t.Partitions[j])
			}
		}
		m.CopiedBytes = appendEmptyTags(m.CopiedBytes, flexible)
	}

	if flexible {
		m.CopiedBytes = appendFetchResponseTags(m.CopiedBytes, f.Brokers)
	}
}

func encodeFetchPartitionHeader(
	m *outgoing.Message, p *kmsg.FetchResponseTopicPartition, version int16, flexible bool,
) {
	m.CopiedBytes = binary.BigEndian.AppendUint32(m.CopiedBytes, uint32(p.Partition))
	m.CopiedBytes = binary.BigEndian.AppendUint16(m.CopiedBytes, uint16(p.ErrorCode))
	m.CopiedBytes = binary.BigEndian.AppendUint64(m.CopiedBytes, uint64(p.HighWatermark))
	m.CopiedBytes = binary.BigEndian.AppendUint64(m.CopiedBytes, uint64(p.LastStableOffset))
	if version >= 5 {
		m.CopiedBytes = binary.BigEndian.AppendUint64(m.CopiedBytes, uint64(p.LogStartOffset))
	}

	// Reads omit aborted records, so the list of aborted transactions is always empty (length 0) or
	// null (length -1).
	abortedTransactions := 0
	if p.AbortedTransactions == nil {
		abortedTransactions = -1
	}

	m.CopiedBytes = appendLength(m.CopiedBytes, abortedTransactions, flexible)
	if version >= 11 {
		m.CopiedBytes = binary.BigEndian.AppendUint32(m.CopiedBytes, uint32(p.PreferredReadReplica))
	}
}

func encodeRecords(m *outgoing.Message, records *broker.Records, flexible bool) {
	var batches [][]byte
	if records != nil {
		batches = records.Batches
	}

	// If there are no records, send length 0. librdkafka cannot parse a null records field.
	m.CopiedBytes = appendLength(m.CopiedBytes, totalBytes(batches), flexible)
	for _, b := range batches {
		m.AppendBytes(b)
	}
}

func totalBytes(batches [][]byte) (n int) {
	for _, b := range batches {
		n += len(b)
	}
	return n
}

// appendFetchPartitionTags appends a partition's tagged fields. Each field is a tag, a size and a
// struct that ends with its own empty list of tagged fields.
func appendFetchPartitionTags(dst []byte, p *kmsg.FetchResponseTopicPartition) []byte {
	countAt := len(dst)
	dst = append(dst, 0)
	if d := &p.DivergingEpoch; d.Epoch != -1 {
		dst[countAt]++
		dst = binary.BigEndian.AppendUint32(append(dst, tagDivergingEpoch, 4+8+1), uint32(d.Epoch))
		dst = append(binary.BigEndian.AppendUint64(dst, uint64(d.EndOffset)), 0)
	}

	if l := &p.CurrentLeader; l.LeaderID != -1 {
		dst[countAt]++
		dst = binary.BigEndian.AppendUint32(append(dst, tagCurrentLeader, 4+4+1), uint32(l.LeaderID))
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(l.LeaderEpoch)), 0)
	}
	return dst
}

// appendFetchResponseTags appends the top-level tagged fields, which hold the leaders' addresses.
func appendFetchResponseTags(dst []byte, leaders []kmsg.FetchResponseBroker) []byte {
	if len(leaders) == 0 {
		return append(dst, 0)
	}

	field := appendLength(nil, len(leaders), true)
	for _, b := range leaders {
		field = appendCompactString(binary.BigEndian.AppendUint32(field, uint32(b.NodeID)), b.Host)
		field = binary.BigEndian.AppendUint32(field, uint32(b.Port))
		if b.Rack == nil {
			field = appendLength(field, -1, true)
		} else {
			field = appendCompactString(field, *b.Rack)
		}
		field = appendEmptyTags(field, true)
	}

	return append(binary.AppendUvarint(append(dst, 1, tagNodeEndpoints), uint64(len(field))), field...)
}

func appendCompactString(dst []byte, s string) []byte {
	return append(appendLength(dst, len(s), true), s...)
}

// appendLength appends the length of an array or a byte string, where -1 means null. In flexible
// versions, strings use the same encoding.
func appendLength(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n+1))
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

func appendEmptyTags(dst []byte, flexible bool) []byte {
	if flexible {
		return append(dst, 0)
	}
	return dst
}
