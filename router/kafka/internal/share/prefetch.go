package share

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/router/broker"
)

const (
	// Each node's turn lasts turnDurationMax, unless all turns would exceed roundDurationMax.
	turnDurationMax  = 40 * time.Millisecond
	roundDurationMax = 400 * time.Millisecond
	// firstInvitation is the time in which a consumer must fetch again. It is shorter than a turn, so
	// that only one node's invitation is open.
	firstInvitation = 20 * time.Millisecond
)

// prefetchGuard keeps a slow consumer from locking records on several nodes. Their locks would expire
// in its buffer, and a crash would use up attempts of records that it never tried.
//
// Java's consumer fetches from all nodes at once, and repeats each empty fetch immediately until any
// node has delivered. So a node that has records waits for its turn, and responds without them. If the
// consumer comes back immediately, it is still idle, and gets the records. The nodes exchange no
// message. A consumer that finishes its records quickly needs a turn only for a last attempt.
type prefetchGuard struct {
	mu          sync.Mutex
	invitedAt   time.Time // zero unless the last response has withheld records
	invitedTo   broker.SharePartition
	deliveredAt time.Time // zero unless the last response had records
	// extension grows with each missed invitation, so that a distant consumer does not starve.
	extension time.Duration
	isQuick   bool
	renewedAt time.Time // zero unless the last acknowledgements included a renewal
}

// begin registers a fetch, and returns the partitions that may deliver to it without a turn. A consumer
// is quick if it fetches within quickMax of a delivery.
func (g *prefetchGuard) begin(now time.Time, quickMax time.Duration) (invited []broker.SharePartition, isQuick bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if !g.deliveredAt.IsZero() {
		g.isQuick = now.Sub(g.deliveredAt) <= quickMax
	}

	switch window := firstInvitation + g.extension; {
	case g.invitedAt.IsZero():
	case now.Sub(g.invitedAt) <= window:
		invited, g.extension = append(invited, g.invitedTo), g.extension/2
		if !g.isQuick {
			g.extension = 0
		}
	default:
		g.extension += window / 2
	}

	g.invitedAt, g.deliveredAt = time.Time{}, time.Time{}
	return invited, g.isQuick
}

func (g *prefetchGuard) invite(now time.Time, p broker.SharePartition) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.invitedAt, g.invitedTo = now, p
}

func (g *prefetchGuard) deliver(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.deliveredAt = now
}

func (g *prefetchGuard) acknowledge(now time.Time, hasRenewal bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.renewedAt = time.Time{}
	if hasRenewal {
		g.renewedAt = now
	}
}

// isRenewing reports whether the consumer still holds a renewed lock. Java's consumer keeps fetching
// then, but only buffers the records.
func (g *prefetchGuard) isRenewing(now time.Time, lock time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.renewedAt.IsZero() && now.Sub(g.renewedAt) < lock
}

// turnDelay returns the time until the turn of a node, which is one of count. The first node changes
// every second, and nodes with the same time agree on it.
func turnDelay(member string, now time.Time, node, count int) time.Duration {
	first := int(crc32.ChecksumIEEE(fmt.Append(nil, member, now.Unix())) % uint32(count))
	return time.Duration((first+node)%count) * min(turnDurationMax, roundDurationMax/time.Duration(count))
}

// hasPartitionsElsewhere reports whether the group reads more than the session's partitions.
func (r *sessionRequest) hasPartitionsElsewhere(partitions []broker.SharePartition) bool {
	meta := r.broker.Table().Meta
	g, ok := meta.ShareGroup(r.session.group)
	if !ok {
		return false
	}

	total := 0
	for _, subscription := range g.GetSubscriptions() {
		topic, _ := meta.Topic(subscription.GetTopicId())
		total += len(topic.GetPartitions())
	}
	return total > len(partitions)
}

func (r *sessionRequest) lockDuration() time.Duration {
	return time.Duration(r.groupConfig(r.session.group).LockMillis) * time.Millisecond
}

// fetchInTurn is Queues.Fetch under the session's prefetchGuard.
func (r *sessionRequest) fetchInTurn(
	ctx context.Context, request broker.ShareFetchRequest,
) (fetched []broker.ShareFetched) {
	nodes := r.broker.Table().Meta.Nodes()
	invited, isQuick := r.session.guard.begin(time.Now(), r.lockDuration()/time.Duration(2*len(nodes)))

	if len(invited) > 0 && slices.Contains(request.Partitions, invited[0]) {
		immediate := request
		immediate.Partitions, immediate.Wait = invited, 0
		fetched = r.broker.Queues().Fetch(ctx, immediate)
	}

	if len(fetched) == 0 {
		request.Withhold = broker.WithholdAll
		if isQuick {
			request.Withhold = broker.WithholdLastAttempts
		}

		request.OnWithheld = func(p broker.SharePartition) { r.withheld = &p }
		fetched = r.broker.Queues().Fetch(ctx, request)
	}

	if slices.ContainsFunc(fetched, func(f broker.ShareFetched) bool { return len(f.Acquired) > 0 }) {
		r.session.guard.deliver(time.Now())
	}

	if r.withheld != nil {
		self := slices.IndexFunc(nodes, func(n *metav1.Node) bool { return n.GetNodeId() == r.broker.Node() })
		select {
		case <-time.After(turnDelay(r.session.member, time.Now(), max(0, self), len(nodes))):
		case <-ctx.Done():
		}
	}
	return fetched
}
