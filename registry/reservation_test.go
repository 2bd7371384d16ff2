package registry

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// appendOnce makes the next append of a registration, and reports whether it was the last.
func (f *fixture) appendOnce(subject, text string) (isFinished bool) {
	f.t.Helper()
	v, c, err := f.Register(subject, Request{Text: text}, f.writer, f.parse)
	f.commit(v, c, err)
	return !c.IsReservation()
}

// TestRecoveryOfUncommittedAppendKeepsIDs leaves each append of a registration in turn on a deposed
// leader. The next leader registers another schema, and then only the first disk survives.
func TestRecoveryOfUncommittedAppendKeepsIDs(t *testing.T) {
	for committed, isFinished := 0, false; !isFinished; committed++ {
		f := newFixture(t)
		f.register("earlier", "a")
		for range committed {
			f.appendOnce("interrupted", "b")
		}

		majority := f.State
		isFinished = f.appendOnce("interrupted", "b")
		deposed := f.State

		f.State = majority
		acknowledged := f.register("acknowledged", "c")

		f.State = deposed
		f.writer.Origin.Recovery++
		f.writer.RecoveryCount++
		f.register("later", "d")
		if v := f.register("interrupted", "b"); v.ID == acknowledged.ID {
			t.Errorf("after %d committed appends, ID %d means b, but was acknowledged for c", committed, v.ID)
		}
	}
}

func TestImportOfReservedIDRequiresReplication(t *testing.T) {
	for name, reserve := range map[string]func(*fixture){
		"registration": func(f *fixture) { f.appendOnce("s", "a") },
		"import": func(f *fixture) {
			f.commit(f.Register("imported", Request{Text: "a", ID: 1}, f.writer, f.parse))
		},
	} {
		for _, laterReservations := range []int{0, 2 * reservationsMax} {
			f := newFixture(t)
			f.commit(f.SetMode("imported", Fields{modeField: encodeJSON(modeImport)}, false))
			reserve(f)
			divergence := f.NextOffset
			for i := range laterReservations {
				f.appendOnce("abandoned", fmt.Sprint(i))
			}

			_, unreserved := f.finish("imported", Request{Text: "b", ID: 5000})
			_, reserved := f.finish("imported", Request{Text: "c", ID: 1})
			_, afterwards := f.finish("imported", Request{Text: "d", ID: 2})

			committed := f.NextOffset - int64(len(reserved.records)+len(afterwards.records)) - 3 // markers
			if got := reserved.RequiredHighWatermark(); got <= divergence || got > committed {
				t.Errorf("%s, then %d reservations: RequiredHighWatermark = %d, want %d to %d",
					name, laterReservations, got, divergence+1, committed)
			}
			if unreserved.RequiredHighWatermark() != 0 || afterwards.RequiredHighWatermark() != 0 {
				t.Errorf("%s, then %d reservations: the import of another ID needs all replicas",
					name, laterReservations)
			}
		}
	}
}

func TestCancellationsKeepLargeGaps(t *testing.T) {
	var c cancellations
	var ids []int32
	for i := range int32(3 * reservationsMax) {
		ids = append(ids, 50000-3*i, 1000+2*i)
	}
	for _, id := range ids {
		c = c.with(id, 1)
	}

	missing := slices.DeleteFunc(ids, c.contains)
	if len(missing) > 0 || len(c.Ranges) > reservationsMax || c.contains(20000) {
		t.Errorf("ranges = %v, without %v, want at most %d with all IDs, and without 20000",
			c.Ranges, missing, reservationsMax)
	}
}

func TestRepeatedImportKeepsItsReservation(t *testing.T) {
	f := newFixture(t)
	mode := Fields{modeField: encodeJSON(modeImport), lastIDField: encodeJSON(9)}
	request := Request{Text: "a", ID: 1}
	f.commit(f.SetMode("", mode, false))
	f.commit(f.Register("s", request, f.writer, f.parse))

	f.commit(f.SetMode("", mode, false))
	f.finish("other", Request{Text: "b", ID: 2})
	if _, c := f.finish("s", request); c.RequiredHighWatermark() != 0 {
		t.Errorf("RequiredHighWatermark = %d, want 0", c.RequiredHighWatermark())
	}
}

func TestEqualGUIDsShareNoReservation(t *testing.T) {
	f := newFixture(t)
	first, c, err := f.Register("x", Request{Text: "a", Metadata: []byte(`{"properties":{"v1":"1"}}`)},
		f.writer, f.parse)
	f.commit(first, c, err)

	second, _ := f.finish("y", Request{Text: "a", Metadata: []byte(`{"properties":{"v":"11"}}`)})
	if first.GUID() != second.GUID() || first.ID == second.ID {
		t.Errorf("GUIDs = %s and %s, IDs = %d and %d, want one GUID and two IDs",
			first.GUID(), second.GUID(), first.ID, second.ID)
	}
}

func TestImportIntoSubjectFirstWithholdsID(t *testing.T) {
	for _, isReserved := range []bool{false, true} {
		f := newFixture(t)
		f.commit(f.SetMode("imported", Fields{modeField: encodeJSON(modeImport)}, false))
		if isReserved {
			f.appendOnce("other", "b")
		}

		request := Request{Text: "a", ID: 1}
		f.commit(f.Register("imported", request, f.writer, f.parse))
		if early, other := f.get("imported", 1), f.register("other", "b"); early != nil || other.ID == 1 {
			t.Errorf("after the first append: imported = %v, other ID = %d, want ID 1 unused", early, other.ID)
		}

		f.commit(f.Register("imported", request, f.writer, f.parse))
		if v := f.get("imported", 1); v == nil || v.ID != 1 {
			t.Errorf("after the second append: imported = %v, want ID 1", v)
		}
	}
}

func TestConcurrentRegistrationsLeaveNoGap(t *testing.T) {
	f := newFixture(t)
	f.appendOnce("x", "a")
	f.appendOnce("y", "b")
	f.compact()

	got := [...]int{f.register("z", "a").ID, f.register("x", "a").ID, f.register("y", "b").ID, f.register("w", "c").ID}
	if want := [...]int{1, 1, 2, 3}; got != want {
		t.Errorf("IDs = %v, want %v", got, want)
	}
}

// The race detector checks that a writer may go on while the reader replays the reservation.
func TestAfterReservationEqualsReplay(t *testing.T) {
	f := newFixture(t)
	f.register("earlier", "a")
	_, change, err := f.Register("s", Request{Text: "b"}, f.writer, f.parse)
	testkit.Must(t, err)
	a, err := f.NewAppend(change, f.writer)
	testkit.Must(t, err)

	before, after := f.State, make(chan *State)
	go func() { after <- before.AfterReservation(a) }()
	f.store(bytes.Clone(a.Batch))

	describe := func(s *State) string { return fmt.Sprint(s.NextOffset, s.highestID, s.bytes, s.marker) }
	if got, want := describe(<-after), describe(f.State); got != want {
		t.Errorf("AfterReservation = %s, want %s", got, want)
	}
}

func TestReservationEnds(t *testing.T) {
	for name, end := range map[string]func(*fixture){
		"used and deleted": func(f *fixture) {
			f.register("s", "a")
			f.commit(f.DeleteSubject("s", false))
			f.commit(f.DeleteSubject("s", true))
		},
		"import": func(f *fixture) {
			f.commit(f.SetMode("", Fields{modeField: encodeJSON(modeImport)}, false))
			f.commit(f.SetMode("", Fields{modeField: encodeJSON(modeReadWrite)}, false))
		},
		"external registry": func(f *fixture) {
			f.storeRecord(`{"keytype":"SCHEMA","subject":"other","version":1,"magic":1}`,
				`{"subject":"other","version":1,"id":1,"schema":"b"}`)
			f.commit(f.DeleteSubject("other", false))
			f.commit(f.DeleteSubject("other", true))
		},
		"limit": func(f *fixture) {
			for i := range reservationsMax {
				f.appendOnce("abandoned", fmt.Sprint(i))
			}
		},
	} {
		f := newFixture(t)
		f.appendOnce("s", "a")
		end(f)

		if v := f.register("s", "a"); v.ID <= 1 {
			t.Errorf("%s: Register = ID %d, want an ID above the reserved ID 1", name, v.ID)
		}
	}
}
