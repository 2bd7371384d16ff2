package history

import (
	"math/rand/v2"
	"slices"
)

// historyGenerator simulates a correct partition and its clients, so the history that it records is
// correct by construction. It covers everything that real clients can see: lost responses, appends
// that take effect long after a timeout, retries, sequence gaps, lagging reads and truncation.
type historyGenerator struct {
	rng                  *rand.Rand
	h                    *History
	now                  int64
	logRecordValues      []uint64
	logStart             int64
	truncatesLog         bool
	lastRecordValue      uint64
	sessionsByProducerID map[int64]*producerSession // the partition's state by producer ID
	clients              []*generatedClient
	timedOutAppends      []*generatedRequest // timed-out appends that may still take effect
	eventCounts          map[string]int
}

type producerSession struct {
	nextSequence int64
	batches      []storedBatch
}

type storedBatch struct{ sequence, offset, count int64 }

type generatedClient struct {
	id             int
	producer       Producer // zero for a non-idempotent client
	inFlight       []*generatedRequest
	batchesToRetry []generatedBatch // resent in this order, before any new batch
	inFlightMax    int
}

type generatedBatch struct {
	producer     Producer
	recordValues []uint64
}

type generatedRequest struct {
	ref              OpRef
	kind             OpKind
	batch            generatedBatch
	readOffset       int64
	applied          bool
	outcome          Outcome
	ackedOffset      int64
	logStart         int64
	highWatermark    int64
	readRecordValues []uint64
}

const (
	genBatchRecordsMax      = 4
	genInFlightMax          = 3 // requests in flight per idempotent client
	dedupBatchesPerProducer = 2 // recent batches per producer whose offsets the partition keeps
)

// generateHistory makes a history of about n operations by the given number of clients, half of
// them idempotent.
func generateHistory(seed uint64, clients, n int) *historyGenerator {
	return newGenerator(seed, clients, true).generateOps(n)
}

func newGenerator(seed uint64, clients int, truncates bool) *historyGenerator {
	g := &historyGenerator{
		rng: rand.New(rand.NewPCG(seed, 77)), h: new(History), truncatesLog: truncates,
		sessionsByProducerID: map[int64]*producerSession{}, eventCounts: map[string]int{},
	}

	for i := range clients {
		c := &generatedClient{id: i, inFlightMax: 1}
		if i%2 == 0 {
			c.producer = Producer{ID: int64(i + 1)}
			c.inFlightMax = 1 + g.rng.IntN(genInFlightMax)
		}
		g.clients = append(g.clients, c)
	}

	return g
}

func (g *historyGenerator) generateOps(n int) *historyGenerator {
	for g.h.Len() < n {
		g.simulateRandomEvent()
	}
	g.h.SetFinalLog(g.logStart, slices.Clone(g.logRecordValues[g.logStart:]))
	return g
}

func (g *historyGenerator) randomBoolPercent(percent int) bool { return g.rng.IntN(100) < percent }

func (g *historyGenerator) simulateRandomEvent() {
	if g.randomBoolPercent(70) {
		g.now += g.rng.Int64N(40)
	}

	switch c := g.clients[g.rng.IntN(len(g.clients))]; {
	case g.rng.IntN(1000) < 4:
		g.changeLeader()
	case g.truncatesLog && g.rng.IntN(1000) < 4:
		g.advanceLogStart()
	case len(g.timedOutAppends) > 0 && g.randomBoolPercent(5):
		i := g.rng.IntN(len(g.timedOutAppends))
		g.executeRequest(g.timedOutAppends[i])
		g.timedOutAppends = slices.Delete(g.timedOutAppends, i, i+1)
		g.eventCounts["late"]++
	case len(c.inFlight) > 0 && (len(c.inFlight) == c.inFlightMax || g.randomBoolPercent(60)):
		g.executeOrAnswerRandomRequest(c)
	default:
		g.sendRequest(c)
	}
}

// changeLeader simulates a leader change. Every append in flight ends with an unknown outcome or a
// definite failure.
func (g *historyGenerator) changeLeader() {
	g.eventCounts["leader"]++
	for _, c := range g.clients {
		for _, r := range slices.Clone(c.inFlight) {
			switch {
			case r.kind != Append:
			case !r.applied && g.randomBoolPercent(30):
				g.h.RecordFailure(r.ref, g.now)
				g.eventCounts["lost"]++
				g.finishRequest(c, r, true)
			default:
				g.timeOutRequest(c, r)
			}
		}
	}
}

func (g *historyGenerator) timeOutRequest(c *generatedClient, r *generatedRequest) {
	g.eventCounts["unknown"]++
	if !r.applied {
		g.timedOutAppends = append(g.timedOutAppends, r)
	}
	g.finishRequest(c, r, true)
}

// finishRequest removes r from the client's in-flight requests. If r is an append, the client may
// queue it for a retry:
//   - If the batch may not have been stored (maybeUnstored), an idempotent client always retries,
//     and a non-idempotent client retries half of the time.
//   - A non-idempotent client also occasionally resends a batch that was stored.
func (g *historyGenerator) finishRequest(c *generatedClient, r *generatedRequest, maybeUnstored bool) {
	c.inFlight = slices.DeleteFunc(c.inFlight, func(o *generatedRequest) bool { return o == r })
	idempotent := c.producer.ID != 0
	if r.kind == Append &&
		(maybeUnstored && (idempotent || g.randomBoolPercent(50)) || !idempotent && g.randomBoolPercent(5)) {
		c.batchesToRetry = append(c.batchesToRetry, r.batch)
		slices.SortStableFunc(c.batchesToRetry, func(a, b generatedBatch) int {
			return int(a.producer.Sequence - b.producer.Sequence)
		})
	}
}

func (g *historyGenerator) advanceLogStart() {
	if n := int64(len(g.logRecordValues)) - g.logStart; n > 0 {
		g.logStart += g.rng.Int64N(n+1) / 2
		g.eventCounts["truncate"]++
	}
}

func (g *historyGenerator) sendRequest(c *generatedClient) {
	r := &generatedRequest{kind: Append}
	switch {
	case len(c.batchesToRetry) > 0:
		g.eventCounts["retry"]++
		r.batch = c.batchesToRetry[0]
		c.batchesToRetry = c.batchesToRetry[1:]
	case g.randomBoolPercent(60) || len(c.inFlight) > 0:
		r.batch = g.newBatch(c)
	default:
		r.kind = []OpKind{GetOffsets, GetOffsets, Read, ReadToEnd}[g.rng.IntN(4)]
		r.readOffset = max(g.logStart, int64(len(g.logRecordValues))-g.rng.Int64N(12))
	}

	switch r.kind {
	case Append:
		r.ref = g.h.RecordAppend(g.now, c.id, r.batch.producer, r.batch.recordValues)
	case GetOffsets:
		r.ref = g.h.RecordOffsetsRequest(g.now, c.id)
	case Read:
		r.ref = g.h.RecordRead(g.now, c.id, r.readOffset)
	case ReadToEnd:
		r.ref = g.h.RecordReadToEnd(g.now, c.id, r.readOffset)
	}

	c.inFlight = append(c.inFlight, r)
}

func (g *historyGenerator) newBatch(c *generatedClient) generatedBatch {
	b := generatedBatch{producer: c.producer}
	for range 1 + g.rng.IntN(genBatchRecordsMax) {
		g.lastRecordValue++
		b.recordValues = append(b.recordValues, g.lastRecordValue)
	}

	if c.producer.ID != 0 {
		c.producer.Sequence += int64(len(b.recordValues))
	}
	return b
}

// executeOrAnswerRandomRequest applies one of a client's requests, or delivers its response.
func (g *historyGenerator) executeOrAnswerRandomRequest(c *generatedClient) {
	r := c.inFlight[g.rng.IntN(len(c.inFlight))]
	switch {
	case !r.applied:
		g.executeRequest(r)
	case r.kind == Append && g.randomBoolPercent(4): // the response is lost
		g.timeOutRequest(c, r)
	default:
		g.recordResponse(c, r)
	}
}

func (g *historyGenerator) executeRequest(r *generatedRequest) {
	r.applied = true
	r.outcome = Done
	r.logStart = g.logStart
	r.highWatermark = int64(len(g.logRecordValues))

	switch r.kind {
	case Append:
		g.executeAppend(r)
	case ReadToEnd:
		r.readRecordValues = g.logRecordValues[r.readOffset:]
		if r.readOffset < g.logStart {
			r.kind = GetOffsets // out of range: the response has the log start and end offsets
		}
	case Read: // simulate a lagging replica and a size limit
		high := max(r.readOffset, r.highWatermark-g.rng.Int64N(8))
		r.readRecordValues = g.logRecordValues[r.readOffset:min(high, r.readOffset+g.rng.Int64N(10))]
	}
}

func (g *historyGenerator) executeAppend(r *generatedRequest) {
	r.ackedOffset = int64(len(g.logRecordValues))
	p := r.batch.producer
	if p.ID == 0 {
		g.logRecordValues = append(g.logRecordValues, r.batch.recordValues...)
		return
	}

	s := g.sessionsByProducerID[p.ID]
	if s == nil {
		s = new(producerSession)
		g.sessionsByProducerID[p.ID] = s
	}

	switch {
	case p.Sequence == s.nextSequence:
		g.logRecordValues = append(g.logRecordValues, r.batch.recordValues...)
		n := int64(len(r.batch.recordValues))
		s.nextSequence += n
		s.batches = append(s.batches, storedBatch{p.Sequence, r.ackedOffset, n})
	case p.Sequence > s.nextSequence:
		r.outcome = Failed
		g.eventCounts["gap"]++
	default:
		i := slices.IndexFunc(s.batches, func(b storedBatch) bool { return b.sequence == p.Sequence })
		r.ackedOffset = s.batches[i].offset
		g.eventCounts["duplicate"]++
		if i < len(s.batches)-dedupBatchesPerProducer {
			r.outcome = Duplicate
			g.eventCounts["forgotten"]++
		}
	}
}

func (g *historyGenerator) recordResponse(c *generatedClient, r *generatedRequest) {
	switch {
	case r.outcome == Failed:
		g.h.RecordFailure(r.ref, g.now)
	case r.outcome == Duplicate:
		g.h.RecordDuplicate(r.ref, g.now)
	case r.kind == Append:
		g.h.RecordAck(r.ref, g.now, r.ackedOffset)
	case r.kind == GetOffsets:
		g.h.RecordOffsetsResponse(r.ref, g.now, r.logStart, r.highWatermark)
	default:
		g.h.RecordReadResponse(r.ref, g.now, r.readRecordValues)
	}
	g.finishRequest(c, r, r.outcome == Failed)
}
