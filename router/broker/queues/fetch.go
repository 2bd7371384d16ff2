package queues

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	// oneNodeWaitPerFetch limits the wait of a client that polls one node at a time, because
	// another node may have records. It is multiplied by the number of fetches, which bounds their
	// total rate.
	oneNodeWaitPerFetch = 20 * time.Millisecond
	// readyWaitMax is how long even a fetch without a wait time waits for a subscription to start,
	// or for acknowledged records to reach the store.
	readyWaitMax = 500 * time.Millisecond
	// A waiting fetch looks for changes of the metadata and of leadership at these intervals: the
	// short one while a partition is unknown or has no leader.
	recheckInterval      = time.Second
	recheckIntervalShort = 50 * time.Millisecond
)

// FetchRequest asks for records of partitions that this node leads.
type FetchRequest struct {
	Group      string
	Owner      share.Owner
	Partitions []Partition
	// RecordsMax is strict. The first batch may exceed BytesMax.
	RecordsMax, BytesMax int
	Wait                 time.Duration
	PollsOneNode         bool

	// If the first records that the fetch finds are among those that Withhold names, it locks none,
	// calls OnWithheld and returns.
	Withhold   Withholding
	OnWithheld func(Partition)

	// ReserveMemory, if set, is called before each read, and ReleaseMemory before each wait. An
	// error ends the fetch.
	ReserveMemory func(context.Context) error
	ReleaseMemory func()
}

// Withholding selects records that a fetch must not deliver.
type Withholding uint8

// The values of FetchRequest.Withhold.
const (
	WithholdNothing Withholding = iota
	WithholdLastAttempts
	WithholdAll
)

// Fetched holds the locked records of one partition, or its error.
type Fetched struct {
	Partition
	Err      error
	Batches  [][]byte
	Acquired []share.Delivery // exactly the offsets of the records in Batches

	target target
	ticket share.Ticket
}

// Fetch locks and returns available records. It omits partitions that have neither records nor an
// error. The caller must check ACLs and quotas, and register the call with the CallTracker.
func (s *Service) Fetch(ctx context.Context, r FetchRequest) []Fetched {
	if r.RecordsMax <= 0 {
		return nil
	}

	r.Wait = access.LimitWait(ctx, r.Wait)
	f := fetcher{service: s, FetchRequest: r}
	if r.Withhold == WithholdAll {
		f.RecordsMax = 0
	}

	f.run(ctx)
	if f.withheld != nil {
		r.OnWithheld(*f.withheld)
	}
	return f.results
}

// fetcher is the state of one fetch. If RecordsMax is 0, it only waits until a record is available.
type fetcher struct {
	service *Service
	FetchRequest
	// isForReceive ignores the partitions that other nodes lead, and decompresses all batches.
	isForReceive bool
	prefersNew   bool

	fetchRound
	readingSince time.Time // when the read of the first records began
}

// fetchRound is the result of one pass over the partitions.
type fetchRound struct {
	results        []Fetched
	records, bytes int
	isFull         bool
	hasAvailable   bool
	withheld       *Partition
	mustRespond    bool // there are records, or an error that waiting does not cure
	isAlmostReady  bool
	now, wakeAt    time.Time
}

func (f *fetcher) run(ctx context.Context) {
	began := time.Now()
	counted := f.service.localQueue(f.Group)
	fetches := counted.fetches.Add(1)
	defer counted.fetches.Add(-1)

	if f.PollsOneNode {
		f.Wait = min(f.Wait, time.Duration(fetches)*oneNodeWaitPerFetch)
	}

	for ctx.Err() == nil {
		q := f.service.localQueue(f.Group)
		changed := q.nextChange()
		f.runRound(ctx, q)

		deadline := began.Add(f.Wait)
		if f.isAlmostReady || f.hasAvailable {
			deadline = began.Add(max(f.Wait, readyWaitMax))
		}
		if f.mustRespond || !time.Now().Before(deadline) {
			return
		}

		if f.ReleaseMemory != nil {
			f.ReleaseMemory()
		}

		// If offsets were available but held no record, their settlement causes a change.
		f.wakeBy(deadline)
		select {
		case <-changed:
		case <-time.After(time.Until(f.wakeAt)):
		case <-ctx.Done():
		case <-f.service.deps.CallTracker.DrainStartedCtx.Done():
			return
		}
	}
}

func (r *fetchRound) wakeBy(t time.Time) {
	if t.Before(r.wakeAt) {
		r.wakeAt = t
	}
}

func (f *fetcher) runRound(ctx context.Context, q *localQueue) {
	now := time.Now()
	f.fetchRound = fetchRound{now: now, wakeAt: now.Add(recheckInterval)}

	table := f.service.deps.Backend.Table()

	// In a random order, every partition with records is sometimes first, as a last attempt
	// requires.
	for _, i := range rand.Perm(len(f.Partitions)) {
		if f.isFull || ctx.Err() != nil {
			return
		}

		// A peek locks nothing, and can serve other callers than the one in ctx.
		if f.RecordsMax > 0 && f.service.deps.Config.Authorizer.CheckLogin(ctx) != nil {
			f.mustRespond = true
			return
		}
		if err := f.visit(ctx, table, q, f.Partitions[i]); err != nil {
			f.addError(f.Partitions[i], request.ClientError(f.service.deps.Backend, err))
		}
	}
}

func (f *fetcher) addError(p Partition, err error) {
	r := reason.FromError(err)
	if r == reason.UnknownQueue || r == reason.NoLeader || r == reason.InvalidReceipt {
		f.wakeBy(f.now.Add(recheckIntervalShort))
	}

	switch {
	case r == reason.UnknownQueue, r == reason.InvalidReceipt: // the latter means a lost reservation
	case f.isForReceive && (r == reason.NotLeader || r == reason.NoLeader || r == reason.UnknownTopic):
	default:
		f.results = append(f.results, Fetched{Partition: p, Err: err})
		f.mustRespond = f.mustRespond || r != reason.NoLeader && !f.isForReceive
	}
}

func (f *fetcher) visit(ctx context.Context, table *dispatch.Table, q *localQueue, p Partition) error {
	t, err := findTarget(table, f.Group, p)
	if err != nil {
		return err
	}

	h, err := f.service.localLeader(table, &t)
	if err != nil {
		return f.watchFollower(table, q, &t, err)
	}

	if !h.Status.StoredBounds().Current {
		// The write can end before the watch starts.
		f.isAlmostReady = true
		f.wakeBy(f.now.Add(recheckIntervalShort))
	}

	local := q.partition(h)
	idle := local.watch(t.subscription)
	if idle.until.After(f.now) {
		f.wakeBy(idle.until)
		return nil
	}

	if f.service.checkDiskSpace() != nil {
		return nil // workers wait, and health reports the disk
	}

	// A reservation must be settled even if the client has left.
	detached := context.WithoutCancel(ctx)
	res, err := query(detached, f.service, &t, func(reply func(share.Reservation, error)) share.Request {
		return &share.Reserve{
			Owner:           f.Owner,
			RecordsMax:      int64(f.RecordsMax - f.records),
			HasOtherRecords: f.records > 0 || f.Withhold == WithholdLastAttempts,
			HasReceipts:     f.isForReceive,
			PrefersNew:      f.prefersNew,
			Reply:           reply,
		}
	})
	f.hasAvailable = f.hasAvailable || res.HasAvailable

	switch {
	case err != nil:
		return err
	case res.IsStarting:
		f.isAlmostReady = true
	case !res.HasAvailable:
		idle.until = time.Now().Add(time.Duration(max(1, res.IdleMillis)) * time.Millisecond)
		local.setIdle(idle)
		f.wakeBy(idle.until)
	case len(res.Deliveries) > 0:
		defer local.countRequest()
		return f.readAndSettle(ctx, h, &t, &res)
	case f.RecordsMax == 0, f.Withhold == WithholdLastAttempts && f.records == 0:
		f.mustRespond = true
		f.isFull = true
		f.withheld = new(p)
	}
	return nil
}

// watchFollower handles a partition that this node does not lead. A Kafka client gets the error,
// and Receive waits for the local replica to win an election.
func (f *fetcher) watchFollower(table *dispatch.Table, q *localQueue, t *target, notLeader error) error {
	if !f.isForReceive {
		return notLeader
	}

	if h, ok := table.Replica(t.raftGroup); ok && f.Wait > 0 {
		h.Status.WatchShareGroups(&q.partition(h).locks)
	}
	return nil
}

func (f *fetcher) readAndSettle(
	ctx context.Context, h *dispatch.ReplicaHandle, t *target, res *share.Reservation,
) error {
	c, readErr := f.read(ctx, h, t, res)
	if f.records > 0 && f.bytes+c.Bytes > f.BytesMax {
		c.Sent, c.Batches, c.Bytes = nil, nil, 0
		f.isFull = true
	}

	err := f.service.run(context.WithoutCancel(ctx), t, func(reply func(error)) share.Request {
		return res.NewSettle(c.Findings, reply)
	})
	if readErr != nil {
		// Settle has made the offsets available again, so waiting would repeat the read without
		// pause.
		f.mustRespond = true
		return readErr
	}
	if err != nil || len(c.Sent) == 0 {
		return err
	}

	sent := traffic.Counts{BytesOut: uint64(c.Bytes)}
	for _, d := range c.Sent {
		sent.RecordsOut += uint64(d.Len())
	}
	f.service.deps.Traffic.Count(h, traffic.ClientOf(ctx), sent)

	f.records += int(sent.RecordsOut)
	f.bytes += c.Bytes
	f.mustRespond = true
	f.isFull = res.IsLastAttempt || f.records >= f.RecordsMax || f.bytes >= f.BytesMax ||
		f.service.logs.ShouldEndRead(f.readingSince)
	f.results = append(f.results, Fetched{
		Partition: t.Partition,
		Batches:   c.Batches,
		Acquired:  c.Sent,
		target:    *t,
		ticket:    res.Ticket,
	})
	return nil
}

func (f *fetcher) read(
	ctx context.Context, h *dispatch.ReplicaHandle, t *target, res *share.Reservation,
) (share.Collected, error) {
	if f.ReserveMemory != nil && f.ReserveMemory(ctx) != nil {
		// The client gets no records, and fetches again.
		f.mustRespond = true
		f.isFull = true
		return share.Collected{}, nil
	}

	if f.records == 0 {
		f.readingSince = time.Now()
	}
	src := share.Source{
		AlwaysInflate: f.isForReceive, NowMillis: res.NowMillis, Retried: res.Retried, NewFrom: res.NewFrom,
	}
	return f.service.collect(ctx, h, t, src, res.Deliveries, f.BytesMax-f.bytes, true)
}
