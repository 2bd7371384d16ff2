package partition

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// tieredFixture is a partition with an in-memory bucket.
type tieredFixture struct {
	*fixture
	objects map[string][]byte
}

func newTieredFixture(t testingT) *tieredFixture {
	return &tieredFixture{newFixtureWithConfig(t, Limits{BlockRows: 3}, raftcore.Version10), map[string][]byte{}}
}

func (w *tieredFixture) Section(o *RemoteObject, i int) ([]byte, error) {
	data := w.objects[o.Name][o.Position(i):o.Position(i+1)]
	if !o.Sections[i].Matches(data) {
		return nil, errors.New("checksum mismatch")
	}
	return data, nil
}

func (w *tieredFixture) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("unexpected error: %v", err)
	}
}

// upload returns nil if no object is due.
func (w *tieredFixture) upload(r LocalRetention, after raftcore.Offset, now int64, sectionBytes int) *Offload {
	w.t.Helper()
	plan, err := r.PlanUpload(w.newStoreView(), testKeyPrefix, after, now)
	w.must(err)
	if !plan.IsDue() {
		return nil
	}

	builder := NewObjectBuilder(plan, fmt.Sprint(len(w.objects)))
	for isComplete := false; !isComplete; {
		isComplete, err = builder.AddSection(w.newStoreView(), testKeyPrefix, w.readRaftEntry, sectionBytes)
		w.must(err)
	}

	data, offload := builder.Result()
	w.objects[offload.Object.Name] = data
	return &offload
}

// applyCommand also deletes the Raft entries that the command makes deletable.
func (w *tieredFixture) applyCommand(now int64, c Command) raftcore.Outcome {
	outcome := w.applyRaftEntry(now, c.appendAt(nil, w.clusterVersion))[0]
	maps.DeleteFunc(w.raftEntryData, func(i raftcore.Index, _ []byte) bool { return i <= w.machine.Discarded() })
	return outcome
}

// readAll returns every batch from an offset on, in reads of the given size.
func (w *tieredFixture) readAll(from raftcore.Offset, opts ReadOptions) (batches [][]byte, end raftcore.Offset) {
	w.t.Helper()
	opts.RemoteSections = w
	for {
		c, err := Read(w.newStoreView(), testKeyPrefix, w.readRaftEntry, from, opts)
		w.must(err)
		if c.Next == from {
			return batches, from
		}

		batches = append(batches, c.Batches...)
		from = c.Next
	}
}

// describeSearches returns the results of all searches for one time and one term.
func (w *tieredFixture) describeSearches(millis int64, term uint64) string {
	v, src := w.newStoreView(), w.readRaftEntry
	return fmt.Sprintln(FindByTimestamp(v, testKeyPrefix, src, w, millis)) +
		fmt.Sprintln(FindMaxTimestamp(v, testKeyPrefix, src, w)) +
		fmt.Sprintln(OffsetAtAppendTime(v, testKeyPrefix, src, w, millis)) +
		fmt.Sprintln(LeaderEpochEndOffset(v, testKeyPrefix, src, term))
}

// tieringModel applies the same records to a tiered and an untiered partition. Commands of the tiered
// one wait in a queue, so that they can be stale when they are applied.
type tieringModel struct {
	tiered, plain    *tieredFixture
	now              int64
	queued           []Command
	uploadedEnd      raftcore.Offset
	openTransactions []int64
	lastProducerID   int64
	acceptedOffloads int
}

func (m *tieringModel) appendEntry(t *rapid.T) {
	m.now += rapid.Int64Range(0, 20).Draw(t, "elapsed")
	var payloads [][]byte
	for range rapid.IntRange(1, 3).Draw(t, "payloads") {
		records := make([]recordbatch.Record, rapid.IntRange(1, 3).Draw(t, "records"))
		for i := range records {
			records[i].TimestampMillis = rapid.Int64Range(1, 300).Draw(t, "timestamp")
		}

		producer := recordbatch.None
		switch kind := rapid.IntRange(0, 9).Draw(t, "kind"); {
		case kind == 0:
			m.lastProducerID++
			producer = recordbatch.Producer{ID: m.lastProducerID}
			m.openTransactions = append(m.openTransactions, producer.ID)
			payloads = append(payloads, transactionCommand(producer.ID, transaction.NotEnded))
		case kind <= 3 && len(m.openTransactions) > 0:
			result := transaction.Aborted
			if kind == 3 {
				result = transaction.Committed
			}
			payloads = append(payloads, transactionCommand(m.openTransactions[0], result))
			m.openTransactions = m.openTransactions[1:]
		case kind == 4:
			payloads = append(payloads, []byte("a rejected payload"))
		}

		batch, err := recordbatch.Encode(nil, producer, records)
		m.plain.must(err)
		recordbatch.SetTransactional(batch, producer.ID > 0)
		payloads = append(payloads, batch)
	}

	m.tiered.applyRaftEntry(m.now, payloads...)
	m.plain.applyRaftEntry(m.now, payloads...)
}

func (m *tieringModel) upload(t *rapid.T) {
	policy := LocalRetention{
		Millis: rapid.Int64Range(0, 30).Draw(t, "millis"), Bytes: rapid.Int64Range(0, 500).Draw(t, "bytes"),
		All: rapid.Bool().Draw(t, "all"), ObjectBytes: rapid.Int64Range(1, 900).Draw(t, "objectBytes"),
	}
	if rapid.IntRange(0, 3).Draw(t, "failover") == 0 {
		m.uploadedEnd = 0
	}

	if o := m.tiered.upload(policy, m.uploadedEnd, m.now, rapid.IntRange(1, 400).Draw(t, "sectionBytes")); o != nil {
		m.uploadedEnd = o.Object.To()
		m.queued = append(m.queued, o.Command())
	}
}

func (m *tieringModel) truncate(t *rapid.T) {
	w := m.tiered
	start, end := w.machine.Bounds()
	truncation, ok, err := NewTruncationToOffset(w.newStoreView(), testKeyPrefix,
		min(end, start+raftcore.Offset(rapid.IntRange(0, 7).Draw(t, "deleted"))))

	if rapid.Bool().Draw(t, "byRetention") {
		policy := Retention{Millis: rapid.Int64Range(0, 200).Draw(t, "millis")}
		policy.Bytes = rapid.Int64Range(0, 3000).Draw(t, "bytes")
		truncation, ok, err = policy.PlanTruncation(w.newStoreView(), testKeyPrefix, w.readRaftEntry, m.now)

		exact, _, plainErr := policy.PlanTruncation(m.plain.newStoreView(), testKeyPrefix, m.plain.readRaftEntry, m.now)
		w.must(plainErr)
		if ok && truncation.To > exact.To {
			t.Fatalf("%+v deletes up to offset %d, want at most %d as without tiering", policy, truncation.To, exact.To)
		}
	}

	w.must(err)
	if ok {
		m.queued = append(m.queued, truncation.Command())
	}
}

func (m *tieringModel) applyQueued(t *rapid.T) {
	for _, c := range m.queued {
		outcome := m.tiered.applyCommand(m.now, c)
		if outcome.Verdict == raftcore.Invalid && c.Kind == KindOffload {
			t.Fatalf("Apply(Offload) = %+v, want it accepted or refused as stale", outcome)
		}
		if outcome.Verdict == raftcore.Accepted && c.Kind == KindOffload {
			m.acceptedOffloads++
		}
	}

	m.queued = nil
	start, _ := m.tiered.machine.Bounds()
	truncation, ok, err := NewTruncationToOffset(m.plain.newStoreView(), testKeyPrefix, start)
	m.plain.must(err)
	if ok {
		m.plain.applyCommand(m.now, truncation.Command())
	}
}

func (m *tieringModel) compare(t *rapid.T) {
	m.tiered.reopenStateMachine()
	start, end := m.plain.machine.Bounds()
	from := raftcore.Offset(rapid.Int64Range(int64(start), int64(end)).Draw(t, "from"))
	opts := ReadOptions{
		MaxBytes: rapid.IntRange(0, 2000).Draw(t, "maxBytes"), WithAppendTimes: rapid.Bool().Draw(t, "times"),
		ReadCommitted: rapid.Bool().Draw(t, "committed"),
	}
	// A read that only skips offsets adds a marker, so its batches would depend on the reads' sizes.
	opts.WithTransactionMarkers = !opts.ReadCommitted && rapid.Bool().Draw(t, "markers")

	got, gotEnd := m.tiered.readAll(from, opts)
	want, wantEnd := m.plain.readAll(from, opts)
	if !reflect.DeepEqual(got, want) || gotEnd != wantEnd {
		t.Fatalf("reading from %d = %d batches up to %d, want %d batches up to %d, with the same bytes",
			from, len(got), gotEnd, len(want), wantEnd)
	}

	millis := rapid.Int64Range(0, m.now+310).Draw(t, "millis")
	term := rapid.Uint64Range(1, m.plain.raftTerm).Draw(t, "term")
	if got, want := m.tiered.describeSearches(millis, term), m.plain.describeSearches(millis, term); got != want {
		t.Fatalf("the searches for time %d and term %d returned\n%swant\n%s", millis, term, got, want)
	}

	s := m.tiered.machine.Summary()
	if total := s.RowBytes + s.RemoteBytes; total < m.plain.machine.Bytes() {
		t.Fatalf("local and remote bytes = %d, want at least %d", total, m.plain.machine.Bytes())
	}
}

func TestTieredPartitionMatchesUntiered(t *testing.T) {
	acceptedOffloads := 0
	rapid.Check(t, func(t *rapid.T) {
		m := &tieringModel{tiered: newTieredFixture(t), plain: newTieredFixture(t), now: 1}
		steps := []func(*rapid.T){
			m.appendEntry, m.appendEntry, m.appendEntry, m.appendEntry, m.upload, m.upload, m.truncate,
			m.applyQueued, m.applyQueued, func(*rapid.T) { m.tiered.raftTerm++; m.plain.raftTerm++ },
		}
		for range 80 {
			rapid.SampledFrom(steps).Draw(t, "step")(t)
			m.compare(t)
		}
		acceptedOffloads += m.acceptedOffloads
	})

	if acceptedOffloads == 0 {
		t.Error("no Offload was accepted, so the test compared nothing")
	}
}

func newOffloadedFixture(t testingT) *tieredFixture {
	w := newTieredFixture(t)
	for millis := range int64(4) {
		w.applyRaftEntry(millis+1, nonIdempotentBatch(2))
	}
	w.applyCommand(5, w.upload(LocalRetention{All: true, ObjectBytes: 1 << 20}, 0, 9, 200).Command())
	return w
}

func TestRemoteFaultIsNotReplicaCorruption(t *testing.T) {
	w := newOffloadedFixture(t)
	object := w.objects["0"]
	object[len(object)-1]++

	c, err := Read(w.newStoreView(), testKeyPrefix, w.readRaftEntry, 0,
		ReadOptions{MaxBytes: 1 << 20, RemoteSections: w})
	if err != nil || c.Next != 4 {
		t.Fatalf("Read(0) ended at %d with %v, want the intact section, which ends at 4", c.Next, err)
	}

	for name, sections := range map[string]SectionSource{"a corrupt object": w, "no bucket": nil} {
		_, err := Read(w.newStoreView(), testKeyPrefix, w.readRaftEntry, 5, ReadOptions{RemoteSections: sections})
		remote, ok := errors.AsType[*RemoteError](err)
		if !ok || remote.Offset != 4 || errors.Is(err, ErrCorrupt) || errors.Is(err, ErrOutOfRange) {
			t.Errorf("Read(5) with %s = %v, want only a RemoteError for offset 4", name, err)
		}
	}
}

func TestOffloadNeedsVersion10(t *testing.T) {
	w := &tieredFixture{newFixtureWithConfig(t, Limits{}, raftcore.Version9), map[string][]byte{}}
	w.applyRaftEntry(1, nonIdempotentBatch(1))
	offload := w.upload(LocalRetention{All: true, ObjectBytes: 1}, 0, 1, 1)
	for _, c := range []Command{offload.Command(), SweepMark{Millis: 1}.Command()} {
		if got := w.applyCommand(1, c); got.Verdict != raftcore.Invalid {
			t.Errorf("Apply(kind %d) at version 9 = %+v, want Invalid", c.Kind, got)
		}
	}
}

// FuzzOffload checks that an Offload has one encoding, and that any mark leaves a partition that opens.
func FuzzOffload(f *testing.F) {
	seed := newTieredFixture(f)
	seed.applyRaftEntry(1, nonIdempotentBatch(2))
	f.Add(seed.upload(LocalRetention{All: true, ObjectBytes: 1}, 0, 1, 1).Command().Body, []byte{0, 0, 1})

	f.Fuzz(func(t *testing.T, offloadBody, markBody []byte) {
		if o, ok := decodeOffload(offloadBody); ok && !bytes.Equal(o.Command().Body, offloadBody) {
			t.Errorf("encoding the decoded command = %x, want %x", o.Command().Body, offloadBody)
		}

		w := newTieredFixture(t)
		w.applyRaftEntry(1, nonIdempotentBatch(2))
		w.applyCommand(2, Command{Kind: KindSweepMark, Body: markBody})
		w.reopenStateMachine()
	})
}

func FuzzSection(f *testing.F) {
	f.Add(newOffloadedFixture(f).objects["0"])
	f.Fuzz(func(t *testing.T, data []byte) {
		total := 0
		decodeSection(data, func(b *StoredBatch) bool {
			total += len(b.Data)
			return true
		})
		if total > len(data) {
			t.Errorf("decoded %d bytes of batches from %d bytes", total, len(data))
		}
	})
}

func TestMaxTimestampIgnoresRecordDeletedBeforeUpload(t *testing.T) {
	w := newTieredFixture(t)
	records := []recordbatch.Record{{TimestampMillis: 9}, {TimestampMillis: 5}}
	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	w.must(err)
	w.applyRaftEntry(1, batch)
	w.applyRaftEntry(1, nonIdempotentBatch(1))

	truncation, _, err := NewTruncationToOffset(w.newStoreView(), testKeyPrefix, 1)
	w.must(err)
	w.applyCommand(2, truncation.Command())
	w.applyCommand(2, w.upload(LocalRetention{All: true, ObjectBytes: 1}, 0, 2, 1).Command())

	got, ok, err := FindMaxTimestamp(w.newStoreView(), testKeyPrefix, w.readRaftEntry, w)
	if !ok || err != nil || got.Offset != 1 || got.TimeMillis != 5 {
		t.Errorf("FindMaxTimestamp() = %+v, %v, %v, want offset 1 with timestamp 5", got, ok, err)
	}
}
