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
	// endCheckInterval is how often a Consumer that has come to the end looks whether others read what is left.
	endCheckInterval = 200 * time.Millisecond
	// closeTimeout is for the last commit, and to take leave.
	closeTimeout = 10 * time.Second
	// giveUpTimeout is to take leave for who has not joined.
	giveUpTimeout = time.Second
)

// Epochs of a heartbeat that no member has.
const (
	epochJoins  = 0
	epochLeaves = -1
)

// member speaks with the coordinator of a Consumer's group: what is done is committed, then the coordinator says what to read. One
// goroutine at a time does, so that the epoch is always that of the last answer: NewConsumer's, then attend, then Close's.
type member struct {
	client *Client
	cfg    ConsumerConfig
	group  string
	topics []string
	id     string
	epoch  int32
	asks   bool // it has asked to join
	undone bool // was replaced with records that were not committed, and has not told Commit
	shares *shares
	feeds  *feeds

	leaders map[place]uint64 // where partitions are read first
	ends    map[place]int64  // of all that there were at the beginning, -1 = not known; nil without ConsumerConfig.ToEnd
	ended   bool             // atEnd is closed
	waits   time.Time        // since when it is not, though nothing is left to read; zero = it does not wait
	told    bool             // that it waits

	asked chan chan error // by Commit
	woken chan struct{}   // holds one: there is something to say before the next heartbeat is due
	atEnd chan struct{}   // closed when there will be no more records

	ctx  context.Context // of attend and the feeds
	end  context.CancelCauseFunc
	runs sync.WaitGroup
}

func newMember(c *Client, group string, topics []string, cfg ConsumerConfig) *member {
	program := filepath.Base(os.Args[0])
	m := &member{client: c, cfg: cfg, group: group, topics: topics, id: program + "-" + rand.Text(), shares: &shares{at: map[place]*share{}}, leaders: map[place]uint64{},
		asked: make(chan chan error), woken: make(chan struct{}, 1), atEnd: make(chan struct{})}
	m.ctx, m.end = context.WithCancelCause(context.Background())
	m.feeds = &feeds{client: c.apart(), out: make(chan chunk), shares: m.shares}
	return m
}

func (m *member) wake() {
	select {
	case m.woken <- struct{}{}:
	default:
	}
}

// join looks for the topics, and becomes a member.
func (m *member) join(ctx context.Context) (pause time.Duration, err error) {
	if m.cfg.ToEnd {
		m.ends = map[place]int64{}
	}
	for _, name := range m.topics {
		topic, err := m.client.Describe(ctx, name, m.cfg.ToEnd)
		if err != nil {
			return 0, err
		}
		for _, p := range topic.GetPartitions() {
			at := place{topic.GetTopicId(), p.GetPartition()}
			m.leaders[at] = p.GetLeader()
			if m.ends != nil {
				m.ends[at] = p.GetHighWatermark()
			}
		}
	}
	m.asks = true
	return m.turn(ctx)
}

// attend speaks with the group until the Consumer ends.
func (m *member) attend(pause time.Duration) {
	for {
		var asked chan error
		select {
		case <-m.ctx.Done():
			return
		case <-time.After(pause):
		case <-m.woken:
		case asked = <-m.asked:
		}
		next, err := m.turn(m.ctx)
		switch {
		case err == nil:
			pause = next
		case !errors.Is(err, ErrUnreachable): // which ends a call by Config.UnreachableTimeout: the feeds know how long to try
			m.end(err)
		}
		if asked != nil {
			asked <- m.outcome(err)
		}
	}
}

// turn speaks with the group, and looks whether there is more to read. It returns when to do so again.
func (m *member) turn(ctx context.Context) (pause time.Duration, err error) {
	if pause, err = m.speak(ctx); err == nil && m.ends != nil && !m.ended {
		return m.checkEnd(ctx, pause)
	}
	return pause, err
}

// outcome is what a Commit is told.
func (m *member) outcome(err error) error {
	if err == nil && m.undone {
		m.undone = false
		return &Error{Op: "commit offsets of consumer group " + m.group, Code: codes.FailedPrecondition, Reason: ConsumerReplaced,
			Message: "this member timed out and was removed from the consumer group; records since the last commit will be redelivered"}
	}
	return err
}

// speak commits what is done, and does what the coordinator says, until there is nothing more to tell it. Then it returns when to
// speak again.
func (m *member) speak(ctx context.Context) (pause time.Duration, err error) {
	for {
		var told *multiraftv1.ConsumerHeartbeatResponse
		if err = m.commit(ctx); err == nil {
			told, err = m.heartbeat(ctx, m.epoch)
		}
		if errors.Is(err, ConsumerReplaced) {
			m.replaced()
			told, err = m.heartbeat(ctx, epochJoins)
		}
		if err != nil {
			return 0, err
		}
		m.epoch = told.GetMemberEpoch()
		pause = time.Duration(told.GetHeartbeatIntervalMs()) * time.Millisecond
		if !m.follow(told) {
			return pause, nil
		}
	}
}

func (m *member) heartbeat(ctx context.Context, epoch int32) (*multiraftv1.ConsumerHeartbeatResponse, error) {
	return m.client.rpc.consumerHeartbeat(ctx, &multiraftv1.ConsumerHeartbeatRequest{Group: m.group, MemberId: m.id, MemberEpoch: epoch, Topics: m.topics,
		ClientId: filepath.Base(os.Args[0]), ReleaseTimeoutMs: uint32(m.cfg.ReleaseTimeout.Milliseconds()), Reads: m.shares.release()})
}

// replaced gives up all partitions: others read them.
func (m *member) replaced() {
	m.undone = m.shares.drop() || m.undone
	m.client.cfg.Logger.Warn("multiraftd: this member timed out and was removed from the consumer group; rejoining", "group", m.group, "member", m.id)
}

// commit stores what the program is done with, topic by topic: one that was deleted is no concern of the others.
func (m *member) commit(ctx context.Context) error {
	for _, offsets := range m.shares.progress() { // each by itself, in any order
		err := m.client.rpc.commitOffsets(ctx, &multiraftv1.CommitOffsetsRequest{Group: m.group, MemberId: m.id, MemberEpoch: m.epoch, Offsets: offsets})
		if err != nil && !errors.Is(err, UnknownTopic) && !errors.Is(err, UnknownPartition) {
			return err
		}
		m.shares.stored(offsets)
	}
	return nil
}

// follow reads what the coordinator says, and nothing else; free = there are partitions that can be let go of at once.
func (m *member) follow(told *multiraftv1.ConsumerHeartbeatResponse) (free bool) {
	missing, free := m.shares.assign(told.GetReads())
	for _, p := range told.GetCommitted() {
		if s := missing[place{p.GetTopicId(), p.GetPartition()}]; s != nil {
			s.done, s.committed = p.GetCommitted(), p.GetCommitted()
		}
	}
	for _, s := range missing { // each by itself, in any order
		m.read(s)
	}
	return free
}

// read begins a partition where the group has come to.
func (m *member) read(s *share) {
	cfg := ReadConfig{Partition: s.partition, From: m.cfg.From, Follow: true, RetryTimeout: m.cfg.RetryTimeout,
		ResponseBytes: m.shares.responseBytes(), member: m.id}
	if s.done >= 0 {
		cfg.From = Offset(s.done)
	}
	if m.ends != nil {
		cfg.Follow = false
		if end := m.ends[s.place]; end >= 0 { // 0 for a partition that was added since
			cfg.To, s.ended = Offset(end), s.done >= end
		}
	}
	ctx, stop := context.WithCancel(m.ctx)
	s.stop = stop
	if !s.ended {
		m.runs.Go(func() { m.feeds.run(ctx, s, cfg, m.leaders[s.place]) })
	}
}

// checkEnd says that there will be no more records, with ConsumerConfig.ToEnd: this member has come to the end of what it reads, and the
// group has dealt out everything.
func (m *member) checkEnd(ctx context.Context, pause time.Duration) (time.Duration, error) {
	if !m.shares.atEnd() {
		return pause, nil
	}
	group, err := m.client.DescribeConsumerGroup(ctx, m.group)
	if err != nil {
		return 0, err
	}
	if group.GetState() != multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE { // there may be more for this one
		m.tellWait(time.Now())
		return min(pause, endCheckInterval), nil
	}
	m.ended = true
	close(m.atEnd)
	return pause, nil
}

// tellWait says once for what a Consumer waits that has come to the end of what it reads.
func (m *member) tellWait(now time.Time) {
	switch {
	case m.waits.IsZero():
		m.waits = now
	case !m.told && now.Sub(m.waits) > silenceToldAfter:
		m.told = true
		m.client.cfg.Logger.Info("multiraftd: this consumer reached the end of its partitions and is waiting for the consumer group to finish rebalancing. If another member has crashed, the wait can last up to 45 s", "group", m.group)
	}
}

// giveUp is for who could not join, or has not heard that it did: then the others need not wait for it.
func (m *member) giveUp(why error) error {
	m.end(why)
	m.runs.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), giveUpTimeout)
	defer cancel()
	if m.asks {
		_, _ = m.heartbeat(ctx, epochLeaves) // it may not be a member
	}
	return errors.Join(why, m.feeds.client.Close())
}

// leave commits what is done, and takes the member out of the group.
func (m *member) leave() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := m.commit(ctx)
	m.shares.drop()
	if _, gone := m.heartbeat(ctx, epochLeaves); !errors.Is(gone, ConsumerReplaced) {
		err = errors.Join(err, gone)
	}
	return errors.Join(err, m.feeds.client.Close())
}
