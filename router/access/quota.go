package access

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Limits of what quotas let happen.
const (
	// quotaCredit is for how long a user's idleness counts: so much of its pace may come at once. A client that comes back a little late
	// loses nothing by it.
	quotaCredit = 200 * time.Millisecond
	// QuotaWaitMax is how long anybody has to wait for its quota. An append that would have to wait for longer is refused. With the time
	// that an append may wait for the disk it is less than clients wait for an answer.
	QuotaWaitMax = 4 * time.Second
	// comebackSpan is over how long those that were refused are asked to come back. They begin while something of what was let in still
	// waits, and if there are more of them than fit, all of the time is theirs: so the quota is made use of, whenever they come.
	comebackSpan = 3 * time.Second
	// metersMin is how many meters there are at least before idle ones are looked for.
	metersMin = 64
)

// Use is what a quota bounds.
type Use uint8

// The uses.
const (
	Appends Use = iota
	Reads
	uses
)

func (u Use) String() string { return [uses]string{"append", "read"}[u] }

// of returns the bytes per second that a quota lets be used; 0 = no bound.
func (u Use) of(q *metav1.Quota) uint64 {
	if u == Appends {
		return q.GetAppendBytes()
	}
	return q.GetReadBytes()
}

// OverQuota is the refusal of an append that would have to wait for too long. Nothing of it was counted.
type OverQuota struct {
	User  string
	Use   Use
	Pace  uint64        // its quota, in bytes per second
	Retry time.Duration // when there will be room
}

func (e *OverQuota) Error() string {
	return fmt.Sprintf("%s exceeded its %s quota of %d bytes per second on this node", metadata.PrincipalOf(e.User), e.Use, e.Pace)
}

// Quotas keep users within their quotas, each on this node, whatever number of clients and protocols they use.
//
//	paid       now            paid'
//	  |---------|--------------|          what is taken moves paid on by its bytes / pace;
//	  <-credit->               |          whoever comes next waits until then.
//	                 <- wait ->
//
// A user is never cut off in the middle: one that is within its quota may take something of any size, and is asked to wait for as long
// as that was worth. So the pace holds in the long run, as in Kafka, and a batch that is larger than a second's quota gets through.
//
// Those without a quota cost no lock, and nothing at all while nobody has one.
type Quotas struct {
	meta     func() *metadata.State
	now      func() time.Time
	counters *QuotaCounters
	known    atomic.Pointer[bounded]

	mu     sync.Mutex // guards what follows
	meters map[account]*meter
	many   int // meters at which idle ones are forgotten
}

// bounded says whether anybody has a quota, at one revision of the metadata.
type bounded struct {
	access  *metadata.Access
	anybody bool
}

// account is whose use is metered.
type account struct {
	user string
	use  Use
}

// meter is what a user has used. One that is idle is like a new one.
type meter struct {
	pace     uint64
	paid     time.Time // for what was taken so far
	comeback time.Time // of whoever is refused next
}

// NewQuotas returns what meters the users in the metadata, by a clock.
func NewQuotas(meta func() *metadata.State, now func() time.Time, counters *QuotaCounters) *Quotas {
	return &Quotas{meta: meta, now: now, counters: counters, meters: map[account]*meter{}, many: metersMin}
}

// Bound says whether there is a quota for whom something happens.
func (q *Quotas) Bound(ctx context.Context, use Use) bool {
	_, pace := q.paceOf(ctx, use)
	return pace > 0
}

// Take counts bytes for whom something happens, and returns how long they have to wait for those before them. If that is more than patience
// it counts nothing, and returns an *OverQuota.
func (q *Quotas) Take(ctx context.Context, use Use, bytes int, patience time.Duration) (wait time.Duration, err error) {
	who, pace := q.paceOf(ctx, use)
	if pace == 0 {
		return 0, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	m := q.meter(account{who, use}, pace, now)
	if wait = max(0, m.paid.Sub(now)); wait > patience {
		return 0, &OverQuota{who, use, pace, m.refuse(now, bytes, patience)}
	}
	m.take(bytes)
	q.counters.note(use, bytes, wait)
	return wait, nil
}

// Count counts bytes that are on their way already, and returns how long their user is to wait for the next ones.
func (q *Quotas) Count(ctx context.Context, use Use, bytes int) (wait time.Duration) {
	who, pace := q.paceOf(ctx, use)
	if pace == 0 {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	m := q.meter(account{who, use}, pace, now)
	m.take(bytes)
	wait = max(0, m.paid.Sub(now))
	q.counters.note(use, bytes, wait)
	return wait
}

// Correct counts bytes more, or fewer, than Take was told: of what was read nobody knows before how much it is.
func (q *Quotas) Correct(ctx context.Context, use Use, bytes int) {
	who, pace := q.paceOf(ctx, use)
	if pace == 0 || bytes == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.meter(account{who, use}, pace, q.now()).take(bytes)
}

// Owed is how long it takes until a user is within its quota; 0 = it is.
func (q *Quotas) Owed(ctx context.Context, use Use) time.Duration {
	who, pace := q.paceOf(ctx, use)
	if pace == 0 {
		return 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	return max(0, q.meter(account{who, use}, pace, now).paid.Sub(now))
}

// AtOnce is how many of so many bytes a user should get at a time, so that its clients take turns.
func (q *Quotas) AtOnce(ctx context.Context, use Use, bytes int) int {
	_, pace := q.paceOf(ctx, use)
	if share := pace / uint64(time.Second/quotaCredit); pace > 0 && share < uint64(bytes) {
		return int(share)
	}
	return bytes
}

// paceOf returns for whom something happens, and its quota; 0 = it has none. The node itself and other nodes have none, and who has not
// said who it is shares one with all such.
func (q *Quotas) paceOf(ctx context.Context, use Use) (user string, pace uint64) {
	a := q.meta().Access()
	if !q.anybody(a) {
		return "", 0
	}
	who, outside := Of(ctx)
	if !outside || who.Node != 0 {
		return "", 0
	}
	user = cmp.Or(who.User, Nobody)
	return user, use.of(a.QuotaOf(user))
}

// anybody says whether any user has a quota. It looks at them once for each change.
func (q *Quotas) anybody(a *metadata.Access) bool {
	if k := q.known.Load(); k != nil && k.access == a {
		return k.anybody
	}
	k := &bounded{access: a, anybody: bounds(a.QuotaOf(""))}
	for _, u := range a.Users() {
		k.anybody = k.anybody || bounds(u.GetQuota())
	}
	q.known.Store(k)
	return k.anybody
}

func bounds(q *metav1.Quota) bool { return q.GetAppendBytes() > 0 || q.GetReadBytes() > 0 }

// meter returns the meter of an account. Invariant: mu is held.
func (q *Quotas) meter(of account, pace uint64, now time.Time) *meter {
	m := q.meters[of]
	if m == nil {
		q.forget(now)
		m = &meter{pace: pace}
		q.meters[of] = m
	}
	m.change(pace, now)
	if idle := now.Add(-quotaCredit); m.paid.Before(idle) {
		m.paid = idle
	}
	return m
}

// forget forgets idle meters once there are twice as many as there were in use the last time.
func (q *Quotas) forget(now time.Time) {
	if len(q.meters) < q.many {
		return
	}
	for of, m := range q.meters { // in any order: each is looked at by itself
		if !m.paid.After(now.Add(-quotaCredit)) {
			delete(q.meters, of)
		}
	}
	q.many = max(metersMin, 2*len(q.meters))
}

// change has another quota hold for what is owed already.
func (m *meter) change(pace uint64, now time.Time) {
	if owed := m.paid.Sub(now); pace != m.pace && owed > 0 {
		m.paid = now.Add(time.Duration(float64(owed) * float64(m.pace) / float64(pace)))
	}
	if pace != m.pace {
		m.pace, m.comeback = pace, time.Time{}
	}
}

func (m *meter) take(bytes int) { m.paid = m.paid.Add(m.worth(bytes)) }

// worth is how long bytes take at the quota's pace.
func (m *meter) worth(bytes int) time.Duration {
	return time.Duration(float64(bytes) / float64(m.pace) * float64(time.Second))
}

// refuse returns after how long somebody may come back with bytes: one after the other, since all at once would only be refused again.
func (m *meter) refuse(now time.Time, bytes int, patience time.Duration) time.Duration {
	first := m.paid.Add(-patience / 2)
	if m.comeback.Before(first) || m.comeback.After(first.Add(comebackSpan)) {
		m.comeback = first
	}
	at := m.comeback
	m.comeback = at.Add(m.worth(bytes))
	return max(time.Millisecond, at.Sub(now))
}
