package traffic

import (
	"sync"
	"sync/atomic"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// WindowTime is the interval at which the node must call [Tracker.EndWindow]. Rates cover the current and
// the previous window.
const WindowTime = 5 * time.Second

// Tracker records the traffic of a node in bounded memory. It is safe for concurrent use.
type Tracker struct {
	table func() *dispatch.Table
	// changed is the list of the meters that have counts.
	changed atomic.Pointer[meter]

	mu                sync.Mutex
	current, previous window
	totals            totals
	uses              uses
}

type window struct {
	start  time.Time
	counts map[raftcore.GroupID]Counts
}

// NewTracker returns the Tracker of the node with the given routing table.
func NewTracker(table func() *dispatch.Table) *Tracker {
	now := time.Now()
	return &Tracker{
		table: table, totals: newTotals(), uses: uses{},
		current: window{now, map[raftcore.GroupID]Counts{}}, previous: window{start: now},
	}
}

// collect empties the meters, and returns the table that it has used. The caller must hold t.mu.
func (t *Tracker) collect() *dispatch.Table {
	// The table is read second, so that it has the topic of every meter, unless that was deleted.
	next := t.changed.Swap(nil)
	table, now := t.table(), time.Now()
	usesMax := usesPerNodeMax + usesPerReplicaMax*len(table.Groups())

	for m := next; m != nil; m = next {
		var counts map[Client]*Counts
		counts, next = m.take()
		topic, _, _ := table.Meta.Partition(m.group) // a deleted topic is nil, and has the ID 0
		sum := t.current.counts[m.group]

		for client, c := range counts { // only sums and times result, so order does not matter
			client.user = access.ClientText(client.user)
			sum.add(*c)
			t.totals.add(topic.GetTopicId(), client.user, *c, now)
			if c.BytesIn > 0 && topic != nil {
				t.uses.add(useKey{topic.GetTopicId(), client, false}, now, usesMax)
			}
			if c.BytesOut > 0 && topic != nil {
				t.uses.add(useKey{topic.GetTopicId(), client, true}, now, usesMax)
			}
		}
		t.current.counts[m.group] = sum
	}
	return table
}

// EndWindow starts a new window, and forgets the deleted topics and the clients that have left.
func (t *Tracker) EndWindow() {
	t.mu.Lock()
	defer t.mu.Unlock()

	meta, now := t.collect().Meta, time.Now()
	if len(t.current.counts) > 0 {
		t.totals.prune(meta, now)
	}
	t.uses.prune(meta, now)
	t.previous, t.current = t.current, window{now, map[raftcore.GroupID]Counts{}}
}

// Rates returns the recent traffic of each Raft group that has any.
func (t *Tracker) Rates() map[raftcore.GroupID]*multiraftv1.TrafficRates {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.collect()

	seconds := max(time.Second, time.Since(t.previous.start)).Seconds()
	rates := map[raftcore.GroupID]*multiraftv1.TrafficRates{}
	for _, w := range []window{t.previous, t.current} {
		for group, c := range w.counts { // Raft groups are independent, so order does not matter
			rates[group] = AddRates(rates[group], &multiraftv1.TrafficRates{
				BytesIn: float64(c.BytesIn) / seconds, RecordsIn: float64(c.RecordsIn) / seconds,
				BytesOut: float64(c.BytesOut) / seconds, RecordsOut: float64(c.RecordsOut) / seconds,
			})
		}
	}
	return rates
}

// AddRates returns the sum of two rates, either of which may be nil.
func AddRates(a, b *multiraftv1.TrafficRates) *multiraftv1.TrafficRates {
	if b == nil {
		return a
	}
	return &multiraftv1.TrafficRates{
		BytesIn: a.GetBytesIn() + b.GetBytesIn(), RecordsIn: a.GetRecordsIn() + b.GetRecordsIn(),
		BytesOut: a.GetBytesOut() + b.GetBytesOut(), RecordsOut: a.GetRecordsOut() + b.GetRecordsOut(),
	}
}
