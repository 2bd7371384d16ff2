package registry

import (
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	confluentKey = `{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}`
	reorderedKey = `{"subject":"s","version":1,"magic":1,"keytype":"SCHEMA"}`
	deletionKey  = `{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}`
	clearKey     = `{"keytype":"CLEAR_SUBJECT","subject":"s","magic":0}`
	foreignValue = `{"id":7,"schema":"a","guid":"g","ruleSet":{"domainRules":[{"type":"ENCRYPT"}]}}`
)

func TestKeysHaveConfluentSpelling(t *testing.T) {
	for key, want := range map[recordKey]string{
		{schemaKey, "s", 1}:        confluentKey,
		{deleteSubjectKey, "s", 0}: deletionKey,
		{configKey, "", 0}:         `{"keytype":"CONFIG","subject":null,"magic":0}`,
		{modeKey, "a&b", 0}:        `{"keytype":"MODE","subject":"a&b","magic":0}`,
		{noopKey, "", 0}:           `{"keytype":"NOOP","magic":0}`,
	} {
		if got := key.encode(); got != want {
			t.Errorf("encode(%v) = %s, want %s", key, got, want)
		}
	}
}

func TestReplayKeepsForeignRecords(t *testing.T) {
	f := newFixture(t)
	f.storeRecord(reorderedKey, foreignValue)
	f.storeRecord(confluentKey, foreignValue)
	before := f.State

	if v := f.register("s", "A"); v.ID != 7 {
		t.Errorf("Register(another spelling) = ID %d, want 7", v.ID)
	}
	if v := f.register("s", "ab"); v.ID != 1008 || !v.HasRuleSet() {
		t.Errorf("Register(next version) = %v, want ID 1008 with the rule set", v.Object())
	}

	f.commit(f.DeleteVersion("s", 1, false))
	if v := f.get("s", 1); !v.IsDeleted || v.otherFields.Text("guid") != "g" || before.get("s", 1).IsDeleted {
		t.Errorf("soft-deleted version = %+v, want its unknown field, and no change to the earlier state", v)
	}

	f.commit(f.DeleteVersion("s", 1, true))
	f.compact()
	if v := f.get("s", 1); v != nil {
		t.Errorf("deleted version after compaction = %+v, want none", v)
	}
}

func TestReplayKeepsSubjectCleared(t *testing.T) {
	f := newFixture(t)
	f.storeRecord(`{"keytype":"SCHEMA","subject":"s","version":5}`, foreignValue)
	f.storeRecord(deletionKey, `{"version":5}`)
	f.storeRecord(clearKey, `{"subject":"s"}`)
	f.register("s", "b")
	f.commit(f.DeleteSubject("s", false))
	f.compact()

	if got, err := f.VersionNumbers("s", true); !slices.Equal(got, []int{1}) {
		t.Errorf("VersionNumbers after compaction = %v, %v, want [1]", got, err)
	}
}

func TestReplayDetectsMissedTombstones(t *testing.T) {
	f := newFixture(t)
	f.register("s", "a")
	if _, err := f.Advance(nil, 10, 5); !errors.Is(err, ErrMissedTombstones) {
		t.Errorf("Advance past an expired tombstone = %v, want ErrMissedTombstones", err)
	}
}

// FuzzRecord checks that no record stops the replay, and that an accepted version can be rewritten.
func FuzzRecord(f *testing.F) {
	f.Add(reorderedKey, foreignValue)
	f.Add(confluentKey, `{"id":1,"schema":"a","references":[{"name":"n","subject":"s","version":1}]}`)
	f.Add(deletionKey, `{"version":1}`)
	f.Add(clearKey, `{}`)
	f.Add(`{"keytype":"NOOP"}`, `{"lastId":2147483647,"clusterId":"c"}`)
	f.Add(`{"keytype":"NOOP"}`, `{"reservations":[{"id":-1,"guid":""}],"clusterId":"c","topicId":1}`)
	f.Add(`{"keytype":"CONFIG"}`, `{"compatibilityLevel":1}`)

	f.Fuzz(func(t *testing.T, key, value string) {
		r := newFixture(t)
		r.register("s", "a")
		r.storeRecord(key, value)

		v, _, err := r.Register("s", Request{Text: "ab"}, r.writer, r.parse)
		if err == nil && v.ID != int(int32(v.ID)) {
			t.Errorf("Register = ID %d, want a 32-bit ID", v.ID)
		}

		skipped := r.SkippedRecords
		for v := range r.All(true) {
			var c Change
			c.putVersion(r.State, v)
			r.commit(nil, c, nil)

			got := encodeJSON(r.get(v.Subject, v.Number).Object())
			if want := encodeJSON(v.Object()); !slices.Equal(got, want) || r.SkippedRecords != skipped {
				t.Errorf("rewritten version = %s, want %s and no skipped record", got, want)
			}
		}
	})
}

func FuzzUnquoteSimple(f *testing.F) {
	for _, seed := range []string{`"a\"b\""`, `"a\\"`, `"\\\""`, `"\n"`, `12`, "\"\xff\""} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, input []byte) {
		var value json.RawMessage
		if json.Unmarshal(input, &value) != nil {
			return
		}

		var want string
		err := json.Unmarshal(value, &want)
		if got, ok := unquoteSimple(value); ok && (got != want || err != nil) {
			t.Errorf("unquoteSimple(%s) = %q, want %q, %v", value, got, want, err)
		}
	})
}

// BenchmarkState uses a registry with 10,000 schemas of 1 KB.
func BenchmarkState(b *testing.B) {
	f := newFixture(b)
	text := strings.Repeat(`{"name":"field","type":"string"},`, 30)
	for i := range 10_000 {
		f.register(fmt.Sprint("subject-", i), fmt.Sprint(text, i))
	}

	b.Run("load", func(b *testing.B) {
		var loaded *State
		var err error
		before := liveHeapBytes()
		for b.Loop() {
			loaded, err = NewState().Advance(f.log, f.NextOffset, 0)
			testkit.Must(b, err)
		}

		b.ReportMetric((liveHeapBytes()-before)/1e6, "heap-MB")
		runtime.KeepAlive(loaded)
	})

	b.Run("register", func(b *testing.B) {
		for b.Loop() {
			next := *f
			next.log = nil
			next.register("new", text)
		}
	})
}

func liveHeapBytes() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}
