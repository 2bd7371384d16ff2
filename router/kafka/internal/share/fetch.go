package share

import (
	"bytes"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	fetchBytesMax = 4 << 20 // of records in a response, unless its first batch is larger
	fetchWaitMax  = 30 * time.Second
	// responseCopies is how often the records are in memory while the response is sent: in the kmsg
	// struct, and encoded.
	responseCopies = 2
	// recordLimitMode is the ShareAcquireMode of a client that needs MaxRecords to be strict.
	recordLimitMode = 1
	// renewalVersion is the first version of ShareFetch whose clients can renew locks.
	renewalVersion = 2
	// renewingWaitMax bounds how long an empty fetch delays the consumer's next renewal.
	renewingWaitMax = 100 * time.Millisecond
)

// StartFetch starts a ShareFetch request without blocking. The returned function waits for records
// and for the commit of the request's acknowledgements, and builds the response.
func (h *Handler) StartFetch(
	ctx context.Context, conn Conn, req *kmsg.ShareFetchRequest,
) func(context.Context) kmsg.Response {
	r := h.newSessionRequest(conn, req)
	resp := kmsg.NewPtrShareFetchResponse()
	if err := r.applyToSession(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = requestError(err)
		return func(context.Context) kmsg.Response { return resp }
	}

	r.proposeAcknowledgements(ctx, req.ShareSessionEpoch, req.IsRenewAck)

	return func(ctx context.Context) kmsg.Response {
		r.hasBuffered = r.keepBufferedLocks(ctx)

		// A consumer that renews locks is still busy, so it gets no records and must not wait.
		if !req.IsRenewAck && req.MaxRecords > 0 {
			throttleTime := r.fetchWithinQuota(ctx, req)
			resp.ThrottleMillis = conn.ThrottleReads(throttleTime)
		}

		r.fillFetchResponse(ctx, resp)
		if r.withheld != nil {
			r.session.guard.invite(time.Now(), *r.withheld)
		}
		return resp
	}
}

// applyToSession opens or resumes the session, updates its partitions, and collects the request's
// acknowledgements.
func (r *sessionRequest) applyToSession(ctx context.Context, req *kmsg.ShareFetchRequest) error {
	key, err := r.identify(ctx, req.GroupID, req.MemberID)
	if err != nil {
		return err
	}

	var added, removed []partitionKey
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			partition := partitionKey{t.TopicID, p.Partition}
			added = append(added, partition)
			for _, b := range p.AcknowledgementBatches {
				result := r.result(partition)
				result.batches = append(result.batches, acknowledgementBatch(b))
			}
		}
	}

	for _, t := range req.ForgottenTopicsData {
		for _, number := range t.Partitions {
			removed = append(removed, partitionKey{t.TopicID, number})
		}
	}

	switch {
	case req.ShareSessionEpoch != openEpoch:
		r.session, err = r.sessions.resume(key, req.ShareSessionEpoch)
	case len(r.results) > 0:
		err = errAcknowledgeOnOpen
	default:
		r.session = r.sessions.open(key, r.conn, guard.ClientHost(ctx))
	}
	if err != nil {
		return err
	}

	return r.sessions.update(r.session, added, removed)
}

// fetchWithinQuota acquires records unless the user is over its read quota. It returns the time for
// which the client must pause.
func (r *sessionRequest) fetchWithinQuota(ctx context.Context, req *kmsg.ShareFetchRequest) time.Duration {
	quotas := r.broker.Quotas()
	if owed := quotas.Owed(ctx, access.Reads); owed > 0 {
		return owed
	}

	recordBytes := 0
	all := r.fetch(ctx, req)
	if !r.hasBuffered && req.Version >= renewalVersion && r.conn.FetchesFromAllNodes() {
		r.session.buffered.deliver(time.Now(), all)
	}

	for _, fetched := range all {
		key := partitionKey{r.metadataLookup.TopicUUID(fetched.TopicID), fetched.Number}
		result := r.result(key)
		result.fetchErr = partitionError(fetched.Err)
		if len(fetched.Acquired) == 0 {
			continue
		}

		isOpen := r.sessions.keepLocks(r.session, key, fetched.Partition)
		if isOpen {
			if result.records = fetched.Batches[0]; len(fetched.Batches) > 1 {
				result.records = bytes.Join(fetched.Batches, nil)
			}
			result.acquired = fetched.Acquired
			recordBytes += len(result.records)
		}
	}

	r.conn.ShrinkResponse(responseCopies * recordBytes)
	return quotas.Count(ctx, access.Reads, recordBytes)
}

// fetch waits for records in those partitions of the session that the caller may read. The end of
// the session ends the wait.
func (r *sessionRequest) fetch(ctx context.Context, req *kmsg.ShareFetchRequest) []broker.ShareFetched {
	var partitions []broker.SharePartition
	for _, key := range r.sessions.fetchedPartitions(r.session) {
		partition, err := r.findPartition(ctx, key)
		if err != nil {
			r.result(key).fetchErr = err
			continue
		}
		partitions = append(partitions, partition)
	}
	if len(partitions) == 0 {
		return nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.session.ctx, cancel)()

	bytesMax := r.broker.Quotas().AtOnce(ctx, access.Reads, min(max(0, int(req.MaxBytes)), fetchBytesMax))
	request := broker.ShareFetchRequest{
		Group:      r.session.group,
		Owner:      r.session.owner,
		Partitions: partitions,
		RecordsMax: int(req.MaxRecords),
		BytesMax:   max(1, bytesMax),
		Wait:       min(time.Duration(max(0, req.MaxWaitMillis))*time.Millisecond, fetchWaitMax),
		// librdkafka, which sends version 1, always polls one node at a time.
		PollsOneNode: req.Version == 1 || req.ShareAcquireMode == recordLimitMode,
		ReserveMemory: func(ctx context.Context) error {
			if r.authorizer.Access.State() != r.accessState || r.broker.Quotas().Owed(ctx, access.Reads) > 0 {
				return errAdmissionStale
			}
			return r.conn.ReserveResponse(ctx, responseCopies*fetchBytesMax)
		},
		ReleaseMemory: func() { r.conn.ShrinkResponse(0) },
	}

	if r.hasBuffered || r.conn.FetchesFromAllNodes() && r.session.guard.isRenewing(time.Now(), r.lockDuration()) {
		select {
		case <-time.After(min(request.Wait, renewingWaitMax)):
		case <-ctx.Done():
		}
		return nil
	}
	if r.conn.FetchesFromAllNodes() && !request.PollsOneNode && r.hasPartitionsElsewhere(partitions) {
		return r.fetchInTurn(ctx, request)
	}
	return r.broker.Queues().Fetch(ctx, request)
}

func (r *sessionRequest) fillFetchResponse(ctx context.Context, resp *kmsg.ShareFetchResponse) {
	for _, result := range r.awaitResults(ctx) {
		p := kmsg.ShareFetchResponseTopicPartition{Partition: result.number, Records: result.records}
		p.ErrorCode, p.ErrorMessage = r.messages.WithMessage(result.fetchErr)
		p.AcknowledgeErrorCode, p.AcknowledgeErrorMessage = r.messages.WithMessage(result.acknowledgeErr)
		p.CurrentLeader = r.hintLeader(result.partitionKey, p.ErrorCode, p.AcknowledgeErrorCode)
		if p.Records == nil {
			p.Records = []byte{} // the field is not nullable
		}

		for _, d := range result.acquired {
			p.AcquiredRecords = append(p.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset:   int64(d.First),
				LastOffset:    int64(d.End - 1),
				DeliveryCount: int16(d.Attempt),
			})
		}

		if len(resp.Topics) == 0 || resp.Topics[len(resp.Topics)-1].TopicID != result.topicUUID {
			resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: result.topicUUID})
		}
		topic := &resp.Topics[len(resp.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
	}

	resp.AcquisitionLockTimeoutMillis = int32(r.groupConfig(r.session.group).LockMillis)
	resp.NodeEndpoints = r.leaders
}
