package partition

import (
	"bytes"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

const (
	legacyVersion   = raftcore.Version8
	envelopeVersion = raftcore.Version9
)

// storedCommands pins the bytes of both forms. TestLegacyAppendMatchesVersion8 covers legacy appends.
var storedCommands = []struct {
	command          Command
	envelope, legacy string
}{
	{NewAppend([]byte("x"), AppendOptions{}), "E\x01\x00x", ""},
	{NewAppend([]byte("x"), AppendOptions{KeepOffsets: true, BaseOffset: 300}), "E\x01\x01\xac\x02x", ""},
	{NewAppend([]byte("x"), AppendOptions{IsRetry: true, EarliestOffset: 5}), "E\x01\x02\x05x", ""},
	{NewAppend([]byte("x"), AppendOptions{OldestUnacked: true}), "E\x01\x04x", ""},
	{NewAppend([]byte("x"), AppendOptions{LogAppendTime: true}), "E\x01\x08x", ""},
	{Truncation{To: 2, Bytes: 3, Discard: 4}.Command(), "E\x02\x01\x02\x03\x04", "mrtrunc\x01\x02\x03\x04"},
	{ProducerExpiry{2, 3}.Command(), "E\x03\x02\x03", "mrforget\x01\x02\x03"},
	{TimeIndexBackfill{2, -2}.Command(), "E\x04\x02\x03", "mrsum\x01\x02\x03"},
	{Command{Kind: KindReplacement, Body: []byte("x")}, "E\x05x", "mrreplace-recordsx"},
	{Command{Kind: KindTransaction, Body: []byte("x")}, "E\x06x", "mrtransaction-cmd\x01x"},
}

func TestCommandStoredBytes(t *testing.T) {
	check := func(c Command, v raftcore.Version, want string) {
		if got := c.appendAt(nil, v); string(got) != want {
			t.Errorf("%+v at version %d = %q, want %q", c, v, got, want)
		}
		if got := c.EncodedSize(); v == envelopeVersion && got != len(want) {
			t.Errorf("EncodedSize(%+v) = %d, want %d", c, got, len(want))
		}
		if got := DecodeCommand([]byte(want), envelopeVersion); !reflect.DeepEqual(got, c) {
			t.Errorf("DecodeCommand(%q) = %+v, want %+v", want, got, c)
		}
	}

	for _, s := range storedCommands {
		check(s.command, envelopeVersion, s.envelope)
		if s.legacy != "" {
			check(s.command, legacyVersion, s.legacy)
		}
	}
}

func TestEnvelopeMalformedIsInvalid(t *testing.T) {
	batch := string(nonIdempotentBatch(1))
	w := newFixtureWithConfig(t, Limits{}, legacyVersion)
	expectOutcomes(t, w.applyRaftEntry(1, []byte("E\x01\x00"+batch)), "invalid -1")

	w.clusterVersion = envelopeVersion
	for name, payload := range map[string]string{
		"no kind":         "E",
		"kind 0":          "E\x00" + batch,
		"unknown kind":    "E\xff" + batch,
		"no flags":        "E\x01",
		"unknown flag":    "E\x01\x40" + batch,
		"overlong flags":  "E\x01\x80\x00" + batch,
		"missing value":   "E\x01\x01",
		"negative offset": "E\x01\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01" + batch,
	} {
		if got := w.applyRaftEntry(1, []byte(payload))[0].Verdict; got != raftcore.Invalid {
			t.Errorf("Apply(%s) = %v, want invalid", name, got)
		}
	}

	expectOutcomes(t, w.applyRaftEntry(1, []byte("E\x01\x00"+batch)), "accepted 0")
}

func TestEnvelopeDoesNotAllocate(t *testing.T) {
	c := NewAppend(producerBatch(1, 0, 10), AppendOptions{IsRetry: true, EarliestOffset: 9, LogAppendTime: true})
	buf := make([]byte, 0, 1000)

	for _, v := range []raftcore.Version{legacyVersion, envelopeVersion} {
		allocs := testing.AllocsPerRun(10, func() {
			payload := c.appendAt(buf, v)
			if got := DecodeCommand(payload, v); &got.Body[0] != &payload[len(payload)-len(c.Body)] {
				t.Errorf("DecodeCommand(version %d) returned a copy, want the batch in the payload", v)
			}
		})
		if allocs != 0 {
			t.Errorf("encoding and decoding at version %d allocates %v times, want 0", v, allocs)
		}
	}
}

// FuzzEnvelope uses its input both as a stored payload and as a client's unvalidated batch.
func FuzzEnvelope(f *testing.F) {
	for _, s := range storedCommands {
		f.Add([]byte(s.envelope))
		f.Add([]byte(s.legacy))

		c := NewAppend(producerBatch(2, 0, 2), s.command.Options)
		f.Add(c.appendAt(nil, envelopeVersion))
		f.Add(c.appendAt(nil, legacyVersion))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		for _, v := range []raftcore.Version{legacyVersion, envelopeVersion} {
			got := DecodeCommand(NewAppend(data, AppendOptions{}).appendAt(nil, v), envelopeVersion)
			if o := got.Options; got.Kind != KindAppend || o.KeepOffsets || o.IsRetry || o.OldestUnacked {
				t.Fatalf("client batch %x at version %d decodes as %+v, want an ordinary append", data, v, got)
			}
		}

		c := DecodeCommand(data, envelopeVersion)
		if c.Kind != KindNone && bytes.HasPrefix(data, []byte{envelopeMarker}) {
			if got := c.appendAt(nil, envelopeVersion); !bytes.Equal(got, data) {
				t.Fatalf("envelope %x re-encodes as %x, want the same bytes", data, got)
			}
		}

		w := newCompactableFixture(t)
		w.clusterVersion = envelopeVersion
		w.applyRaftEntry(1000)
		before := dumpState(w.machine)

		o := w.applyRaftEntry(1000, data)[0]
		if got := dumpState(w.machine); o.Verdict != raftcore.Accepted && !slices.Equal(got, before) {
			t.Fatalf("state after the %v payload %x = %q, want %q", o.Verdict, data, got, before)
		}
		if c.Kind == KindAppend {
			w.reopenStateMachine()
			checkReads(t, w)
		}
	})
}

// A log in the legacy form and a log that changes form give the same outcomes, state and reads.
func TestCommandFormsAreEquivalent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		legacy := newFixtureWithConfig(t, smallProducerSessionLimits, envelopeVersion)
		mixed := newFixtureWithConfig(t, smallProducerSessionLimits, envelopeVersion)

		for now := range int64(40) {
			form := rapid.SampledFrom([]raftcore.Version{envelopeVersion, envelopeVersion, legacyVersion}).
				Draw(t, "form")

			var legacyPayloads, mixedPayloads [][]byte
			for range rapid.IntRange(1, 3).Draw(t, "commands") {
				c := drawCommand(t, legacy)
				legacyPayloads = append(legacyPayloads, c.appendAt(nil, legacyVersion))
				mixedPayloads = append(mixedPayloads, c.appendAt(nil, form))
			}

			want := legacy.applyRaftEntry(now, legacyPayloads...)
			got := mixed.applyRaftEntry(now, mixedPayloads...)
			// Outcomes can hold protobuf messages, whose internal caches DeepEqual would compare.
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("Apply(%q) = %+v, want %+v as in the legacy form", mixedPayloads, got, want)
			}

			if rapid.Bool().Draw(t, "restart") {
				mixed.reopenStateMachine()
			}
			if got, want := mixed.contents(), legacy.contents(); !reflect.DeepEqual(got, want) {
				t.Fatalf("contents after %q = %+v, want %+v as in the legacy form", mixedPayloads, got, want)
			}
		}
	})
}

// partitionContents is all that a partition stores outside the Raft log, and all that it serves.
type partitionContents struct {
	keysAndValues []string
	fetched       Chunk
	stored        []StoredBatch
}

func (w *fixture) contents() (c partitionContents) {
	start, _ := w.machine.Bounds()
	w.withView(func(v store.View) (err error) {
		opts := ReadOptions{MaxBytes: math.MaxInt, WithTransactionMarkers: true}
		c.fetched, err = Read(v, testKeyPrefix, w.readRaftEntry, start, opts)
		if err != nil {
			return err
		}

		c.stored, err = ReadStoredBatches(v, testKeyPrefix, w.readRaftEntry, start, math.MaxInt)
		if err != nil {
			return err
		}

		return v.Scan(testKeyPrefix, append(bytes.Clone(testKeyPrefix), 0xff), false, func(key, value []byte) bool {
			c.keysAndValues = append(c.keysAndValues, string(key), string(value))
			return true
		})
	})
	return c
}

// drawCommand returns a command of any kind that has a fair chance of being accepted by w.
func drawCommand(t *rapid.T, w *fixture) Command {
	start, high := w.machine.Bounds()
	offset := raftcore.Offset(rapid.Int64Range(int64(start), int64(high)).Draw(t, "offset"))
	producerID := rapid.Int64Range(0, 3).Draw(t, "producer")

	switch rapid.IntRange(0, 13).Draw(t, "kind") {
	case 5:
		var truncation Truncation
		w.withView(func(v store.View) (err error) {
			truncation, _, err = NewTruncationToOffset(v, testKeyPrefix, offset)
			return err
		})
		return truncation.Command()

	case 6:
		return ProducerExpiry{high, high}.Command()

	case 7:
		return TimeIndexBackfill{EndOffset: offset, MaxTimestamp: 5}.Command()

	case 8:
		r := Replacement{From: start, To: w.machine.Summary().LastStable}
		var keep []int64
		for _, b := range w.contents().stored {
			if !b.Info.Transactional {
				keep = append(keep, b.Info.EndOffset()-1)
			}
		}
		return DecodeCommand(w.encodeReplacement(r, keep...), envelopeVersion)

	case 2, 3:
		results := []coordinatorv1.TransactionResult{transaction.NotEnded, transaction.Committed, transaction.Aborted}
		return DecodeCommand(transactionCommand(producerID, rapid.SampledFrom(results).Draw(t, "result")),
			legacyVersion)
	}

	sequence := rapid.Int32Range(0, 2).Draw(t, "sequence")
	if s, _ := w.machine.producerSessions.find(producerID); s != nil && sequence == 0 {
		sequence = s.nextSequence()
	}

	batch := producerBatch(producerID, sequence, rapid.IntRange(1, 3).Draw(t, "records"))
	recordbatch.SetTransactional(batch, w.machine.transactions.Open(producerID) != nil)
	// Neither form may take options from the header that the client sent.
	recordbatch.SetBase(batch, rapid.Int64Range(-1, 1).Draw(t, "base"), rapid.Int32Range(0, 1).Draw(t, "epoch"))

	return NewAppend(batch, AppendOptions{
		KeepOffsets:    rapid.Bool().Draw(t, "keep offsets"),
		BaseOffset:     high + raftcore.Offset(rapid.IntRange(-1, 3).Draw(t, "gap")),
		IsRetry:        rapid.Bool().Draw(t, "retry"),
		EarliestOffset: offset,
		OldestUnacked:  rapid.Bool().Draw(t, "oldest unacked"),
		LogAppendTime:  rapid.Bool().Draw(t, "log append time"),
	})
}
