package client

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// rebalancePollInterval is how often a Consumer with ConsumerConfig.ToEnd checks whether a
	// rebalance has finished. The Consumer checks only after it has read all its partitions to the
	// end.
	rebalancePollInterval = 200 * time.Millisecond
	// consumerCloseTimeout limits the time that Consumer.Close spends on committing offsets and
	// leaving the consumer group.
	consumerCloseTimeout = 10 * time.Second
	// abortJoinTimeout is the timeout of the request with which a member leaves the consumer group
	// after a failed attempt to join.
	abortJoinTimeout = time.Second
)

// Special member epochs with which a heartbeat joins or leaves a consumer group.
const (
	joinMemberEpoch  = 0
	leaveMemberEpoch = -1
)

// consumerGroupMember runs the consumer group protocol for a Consumer: it commits offsets, sends
// heartbeats and applies the coordinator's assignment.
//
// Only one goroutine runs the protocol at a time: first the caller of NewConsumer, then the
// background loop, then the caller of Close. The member epoch therefore always comes from the
// latest heartbeat response.
type consumerGroupMember struct {
	client          *Client
	cfg             ConsumerConfig
	groupName       string
	topics          []string
	memberID        string
	memberEpoch     int32
	joinRequestSent bool // whether a join request may have been sent
	// wasRemovedBeforeCommit is set if the coordinator removes this member from the consumer
	// group before the member has committed its offsets. The next Commit then returns
	// ConsumerReplaced and clears the flag.
	wasRemovedBeforeCommit bool
	assignment             *consumerAssignment
	fetcher                *fetcher

	partitionLeaders map[topicPartition]uint64 // the node to try first for each partition
	// endOffsetsAtJoin holds each partition's end offset at the time of joining, or -1 if unknown.
	// It is nil unless ConsumerConfig.ToEnd is set.
	endOffsetsAtJoin map[topicPartition]int64
	// When the Consumer finished reading and began to wait for a rebalance.
	rebalanceWaitStartedAt time.Time
	hasLoggedRebalanceWait bool // whether the Consumer has logged that it is waiting for a rebalance
	// partitionWaitStartedAt is when the coordinator began to withhold a partition from this
	// member, because an open transaction may still change its committed offset. It is zero if no
	// partition is withheld.
	partitionWaitStartedAt time.Time
	hasLoggedPartitionWait bool

	commitRequests     chan chan error // each Commit call sends a channel for its result
	heartbeatRequested chan struct{}   // requests an early heartbeat; capacity 1

	ctx    context.Context // canceled to stop the heartbeat and fetch goroutines
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup
}

func newConsumerGroupMember(
	c *Client, group string, topics []string, cfg ConsumerConfig, isTransactional bool,
) *consumerGroupMember {
	program := filepath.Base(os.Args[0])
	m := &consumerGroupMember{
		client:             c,
		cfg:                cfg,
		groupName:          group,
		topics:             topics,
		memberID:           program + "-" + rand.Text(),
		assignment:         newConsumerAssignment(isTransactional),
		partitionLeaders:   map[topicPartition]uint64{},
		commitRequests:     make(chan chan error),
		heartbeatRequested: make(chan struct{}, 1),
	}

	m.ctx, m.cancel = context.WithCancelCause(context.Background())
	m.fetcher = &fetcher{client: c.newFetchClient(), batches: make(chan fetchResult), assignment: m.assignment}
	if isTransactional && cfg.From != Start() {
		m.fetcher.onStartOffsetKnown = m.commitStartOffset
	}
	return m
}

func (m *consumerGroupMember) requestHeartbeat() {
	select {
	case m.heartbeatRequested <- struct{}{}:
	default:
	}
}

// join looks up the topics and joins the consumer group. It returns the delay until the next
// heartbeat.
func (m *consumerGroupMember) join(ctx context.Context) (interval time.Duration, err error) {
	if m.cfg.ToEnd {
		m.endOffsetsAtJoin = map[topicPartition]int64{}
	}

	for _, name := range m.topics {
		topic, err := m.client.Describe(ctx, name, m.cfg.ToEnd)
		if err != nil {
			return 0, err
		}

		m.client.warnIfRackUnknown(topic.GetNodes())
		for _, p := range topic.GetPartitions() {
			at := topicPartition{topic.GetTopicId(), p.GetPartition()}
			m.partitionLeaders[at] = p.GetLeader()
			if m.endOffsetsAtJoin != nil {
				m.endOffsetsAtJoin[at] = p.CommittedEnd()
			}
		}
	}

	m.joinRequestSent = true
	return m.runHeartbeatCycle(ctx)
}

// run sends heartbeats and serves Commit calls until the Consumer ends.
func (m *consumerGroupMember) run(interval time.Duration) {
	for {
		var result chan error
		select {
		case <-m.ctx.Done():
			return
		case <-time.After(interval):
		case <-m.heartbeatRequested:
		case result = <-m.commitRequests:
		}

		next, err := m.runHeartbeatCycle(m.ctx)
		switch {
		case err == nil:
			interval = next
		// Stop the Consumer on any error except ErrUnreachable. While no node is reachable, keep
		// trying: the fetcher stops the Consumer if ConsumerConfig.RetryTimeout expires.
		case !errors.Is(err, ErrUnreachable):
			m.cancel(err)
		}

		if result != nil {
			result <- m.commitErrorToReport(err)
		}
	}
}

// runHeartbeatCycle commits offsets and sends a heartbeat. With ConsumerConfig.ToEnd, it also
// checks whether the Consumer has finished. It returns the delay until the next heartbeat.
func (m *consumerGroupMember) runHeartbeatCycle(ctx context.Context) (interval time.Duration, err error) {
	interval, err = m.commitAndHeartbeat(ctx)
	if _, isAtEnd := m.assignment.endOfRecordsState(); err == nil && m.endOffsetsAtJoin != nil && !isAtEnd {
		return m.stopIfAllPartitionsRead(ctx, interval)
	}
	return interval, err
}

// commitErrorToReport returns the error that Consumer.Commit reports, given the error of the
// commit request. It returns ConsumerReplaced instead of nil if this member was removed from the
// consumer group earlier, while it had uncommitted records.
func (m *consumerGroupMember) commitErrorToReport(err error) error {
	if err == nil && m.wasRemovedBeforeCommit {
		m.wasRemovedBeforeCommit = false
		return &Error{
			Op:     "commit offsets of consumer group " + m.groupName,
			Code:   codes.FailedPrecondition,
			Reason: ConsumerReplaced,
			Message: "this member was removed from the consumer group by a timeout or an offset reset; " +
				"records since the last commit may be redelivered",
		}
	}

	if !m.wasRemovedBeforeCommit && len(m.assignment.uncommittedOffsets()) == 0 {
		return nil // at most the heartbeat has failed, and Consumer.Next reports a permanent failure
	}
	return err
}

// pendingCommitError returns the error of a Commit that gives up while the member keeps trying.
func (m *consumerGroupMember) pendingCommitError(cause error) error {
	op := "commit offsets of consumer group " + m.groupName
	return wrapAsUnknownOutcome(op, "the offsets may or may not be committed", cause)
}

// commitAndHeartbeat commits offsets, sends a heartbeat and applies the partition assignment from
// the response. If that assignment revokes a partition that the member can give up now, it repeats
// these steps, so that the coordinator learns of the release immediately. It returns the heartbeat
// interval.
func (m *consumerGroupMember) commitAndHeartbeat(ctx context.Context) (interval time.Duration, err error) {
	for {
		var resp *multiraftv1.ConsumerHeartbeatResponse
		if err = m.commitProcessedOffsets(ctx); err == nil {
			resp, err = m.heartbeat(ctx, m.memberEpoch)
		}
		if errors.Is(lastAttemptError(err), ConsumerReplaced) {
			m.handleRemovalFromGroup()
			resp, err = m.heartbeat(ctx, joinMemberEpoch)
		}
		if err != nil {
			return 0, err
		}

		m.memberEpoch = resp.GetMemberEpoch()
		m.trackPartitionWait(resp.GetAwaitsStableOffsets(), time.Now())
		interval = time.Duration(resp.GetHeartbeatIntervalMs()) * time.Millisecond
		if !m.applyAssignment(resp) {
			return interval, nil
		}
	}
}

func (m *consumerGroupMember) heartbeat(
	ctx context.Context, epoch int32,
) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	return m.client.rpcClient.consumerHeartbeat(ctx, &multiraftv1.ConsumerHeartbeatRequest{
		Group:            m.groupName,
		MemberId:         m.memberID,
		MemberEpoch:      epoch,
		Topics:           m.topics,
		ClientId:         filepath.Base(os.Args[0]),
		ReleaseTimeoutMs: uint32(m.cfg.ReleaseTimeout.Milliseconds()),
		Reads:            m.assignment.releaseRevokedPartitions(),
	})
}

// handleRemovalFromGroup drops all partitions after the coordinator has removed this member.
func (m *consumerGroupMember) handleRemovalFromGroup() {
	m.wasRemovedBeforeCommit = m.assignment.dropAllPartitions() || m.wasRemovedBeforeCommit
	m.client.cfg.Logger.Warn(
		"multiraftd: this member was removed from the consumer group by a timeout or an offset reset; rejoining",
		"group", m.groupName, "member", m.memberID)
}

// commitProcessedOffsets commits the offsets of processed records. It sends one request per topic,
// so that a deleted topic does not fail the commits of the others.
func (m *consumerGroupMember) commitProcessedOffsets(ctx context.Context) error {
	for _, offsets := range m.assignment.uncommittedOffsets() { // topic order does not matter
		err := m.client.rpcClient.commitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{
			Group:       m.groupName,
			MemberId:    m.memberID,
			MemberEpoch: m.memberEpoch,
			Offsets:     offsets,
		})

		last := lastAttemptError(err)
		if err != nil && !errors.Is(last, UnknownTopic) && !errors.Is(last, UnknownPartition) {
			return err
		}
		m.assignment.markCommitted(offsets)
	}
	return nil
}

// applyAssignment starts fetching newly assigned partitions and stops fetching revoked ones. It
// reports whether a revoked partition can be given up immediately.
func (m *consumerGroupMember) applyAssignment(resp *multiraftv1.ConsumerHeartbeatResponse) (canRelease bool) {
	m.assignment.setMemberEpoch(m.memberEpoch)
	added, canRelease := m.assignment.applyAssignment(resp.GetReads())
	m.assignment.setInitialOffsets(added, resp.GetCommitted())
	for _, s := range added { // the order of partitions does not matter
		m.startFetch(s)
	}
	return canRelease
}

// startFetch starts reading a partition at its committed offset, or at ConsumerConfig.From if it
// has none.
func (m *consumerGroupMember) startFetch(s *assignedPartition) {
	cfg := ReadConfig{Partition: s.partition, From: m.cfg.From, Follow: true, RetryTimeout: m.cfg.RetryTimeout,
		ResponseBytes: m.assignment.fetchBytesPerPartition(), memberID: m.memberID}
	if s.nextOffsetToProcess >= 0 {
		cfg.From = Offset(s.nextOffsetToProcess)
	}

	if m.endOffsetsAtJoin != nil {
		cfg.Follow = false
		// If a partition was created after the Consumer joined, the map returns an end offset of 0,
		// so none of the partition's records are read.
		if end := m.endOffsetsAtJoin[s.topicPartition]; end >= 0 {
			cfg.To = Offset(end)
			cfg.EndMayMove = true
			s.isReadToEnd = s.nextOffsetToProcess >= end
		}
	}

	ctx, stop := context.WithCancel(m.ctx)
	m.assignment.setFetchCancelFunc(s, stop)
	if !s.isReadToEnd {
		m.wg.Go(func() { m.fetcher.run(ctx, s, cfg, m.partitionLeaders[s.topicPartition]) })
	}
}

// stopIfAllPartitionsRead implements ConsumerConfig.ToEnd. If this member has read all its
// partitions to the end and no rebalance is in progress, it makes Consumer.Next return io.EOF.
func (m *consumerGroupMember) stopIfAllPartitionsRead(
	ctx context.Context, interval time.Duration,
) (time.Duration, error) {
	if !m.assignment.allPartitionsReadToEnd() || !m.partitionWaitStartedAt.IsZero() {
		return interval, nil
	}

	group, err := m.client.DescribeConsumerGroup(ctx, m.groupName)
	if err != nil {
		return 0, err
	}

	// Wait while a rebalance is in progress, because it may assign more partitions to this member.
	if group.GetState() != multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE {
		m.logRebalanceWait(time.Now())
		return min(interval, rebalancePollInterval), nil
	}

	m.assignment.markEndOfRecords()
	return interval, nil
}

// trackPartitionWait tracks how long this member has been waiting for a withheld partition, and
// logs once if the wait lasts a few seconds. The coordinator withholds a partition while an open
// transaction may still change the partition's committed offset.
func (m *consumerGroupMember) trackPartitionWait(isWaiting bool, now time.Time) {
	switch {
	case !isWaiting:
		m.partitionWaitStartedAt = time.Time{}
		m.hasLoggedPartitionWait = false
	case m.partitionWaitStartedAt.IsZero():
		m.partitionWaitStartedAt = now
	case !m.hasLoggedPartitionWait && now.Sub(m.partitionWaitStartedAt) > outageLogDelay:
		m.hasLoggedPartitionWait = true
		m.client.cfg.Logger.Info(
			"multiraftd: this consumer is waiting for an open transaction that commits offsets of "+
				"its consumer group", "group", m.groupName)
	}
}

// logRebalanceWait logs that the Consumer has read all its partitions and is waiting for a
// rebalance to finish. It logs only once, after the wait has lasted a few seconds.
func (m *consumerGroupMember) logRebalanceWait(now time.Time) {
	switch {
	case m.rebalanceWaitStartedAt.IsZero():
		m.rebalanceWaitStartedAt = now
	case !m.hasLoggedRebalanceWait && now.Sub(m.rebalanceWaitStartedAt) > outageLogDelay:
		m.hasLoggedRebalanceWait = true
		m.client.cfg.Logger.Info("multiraftd: this consumer reached the end of its partitions and is waiting for the "+
			"consumer group to finish rebalancing. If another member has crashed, the wait can last up to 45 s",
			"group", m.groupName)
	}
}

// abortJoin cleans up after a failed attempt to join the consumer group. It sends a leave request,
// because the join may have succeeded and only its response was lost. Without that request, the
// other members would wait for this member until its session times out.
func (m *consumerGroupMember) abortJoin(cause error) error {
	m.cancel(cause)
	m.wg.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), abortJoinTimeout)
	defer cancel()

	if m.joinRequestSent {
		// Ignore the error: the leave request fails if the join never took effect.
		_, _ = m.heartbeat(ctx, leaveMemberEpoch)
	}
	return errors.Join(cause, m.fetcher.client.Close())
}

// leave commits the offsets of processed records and leaves the consumer group.
func (m *consumerGroupMember) leave() error {
	ctx, cancel := context.WithTimeout(context.Background(), consumerCloseTimeout)
	defer cancel()
	err := m.commitProcessedOffsets(ctx)
	m.assignment.dropAllPartitions()
	if _, gone := m.heartbeat(ctx, leaveMemberEpoch); !errors.Is(gone, ConsumerReplaced) {
		err = errors.Join(err, gone)
	}
	return errors.Join(err, m.fetcher.client.Close())
}
