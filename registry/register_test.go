package registry

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/schema"
)

func TestRegisterAppliesEachLevel(t *testing.T) {
	for level, accepted := range map[string]string{
		"NONE":                "z b c cb bcd abc",
		"BACKWARD":            "cb bcd abc",
		"BACKWARD_TRANSITIVE": "abc",
		"FORWARD":             "b c cb",
		"FORWARD_TRANSITIVE":  "b",
		"FULL":                "cb",
		"FULL_TRANSITIVE":     "",
	} {
		const key = `{"keytype":"CONFIG","subject":null,"magic":0}`
		f := newFixture(t)
		f.storeRecord(key, `{"compatibilityLevel":"NONE"}`)
		f.register(level, "ab")
		f.register(level, "bc")
		f.register(level, "deleted")
		f.commit(f.DeleteVersion(level, Latest, false))
		f.storeRecord(key, `{"compatibilityLevel":"`+level+`"}`)

		for text := range strings.FieldsSeq("z b c cb bcd abc") {
			want := Incompatible
			if strings.Contains(" "+accepted+" ", " "+text+" ") {
				want = 0
			}
			f.wantCode(level, Request{Text: text}, want)
		}
	}
}

func TestRegisterParsesNoOtherSubject(t *testing.T) {
	f := newFixture(t)
	for i := range 100 {
		f.register(fmt.Sprint("s", i), fmt.Sprint("a", i))
	}

	f.parses = 0
	if v := f.register("other", "A6"); v.ID != 7 || v.Text != "a6" || f.parses != 1 {
		t.Errorf("Register(A6) = %+v after %d parses, want ID 7 with text a6 after 1", v, f.parses)
	}
}

func TestRegisterEnforcesLimits(t *testing.T) {
	f := newFixture(t)
	f.wantCode("s", Request{Text: strings.Repeat("a", schema.TextBytesMax+1)}, SchemaTooLarge)

	var chain []Reference
	for i := range schema.ReferencesMax + 1 {
		v := f.register(fmt.Sprint("s", i), "a", chain...)
		chain = []Reference{{v.Subject, v.Subject, Latest}}
	}
	f.wantCode("s", Request{Text: "a", References: chain}, InvalidSchema)

	f.bytes = stateBytesMax
	f.wantCode("s", Request{Text: "a"}, NotPermitted)
	f.commit(f.DeleteSubject(chain[0].Subject, false))
	f.commit(f.DeleteVersion(chain[0].Subject, 1, true))
	f.wantCode("s", Request{Text: "a"}, 0)
}

func TestIDSurvivesCompaction(t *testing.T) {
	f := newFixture(t)
	f.register("s", "a")
	f.commit(f.DeleteSubject("s", false))
	f.commit(f.DeleteSubject("s", true))
	f.compact()

	if v := f.register("s", "b"); v.ID != 2 || v.Number != 1 {
		t.Errorf("Register after compaction = %+v, want ID 2 and version 1", v)
	}
}

// TestIDsSkipAfterRepeatedLoss returns to the same state three times, so each loss also removes
// the previous skip.
func TestIDsSkipAfterRepeatedLoss(t *testing.T) {
	const minute = 60_000
	for name, lose := range map[string]func(*Writer){
		"recovery": func(w *Writer) {
			w.Origin.Recovery++
			w.RecoveryCount++
		},
		"restore": func(w *Writer) {
			w.Origin.ClusterID += "x"
			w.MayHavePredecessor = true
			w.NowMillis += minute
		},
		"promotion": func(w *Writer) {
			w.Origin.MirrorStartMillis++
			w.NowMillis += minute
		},
	} {
		for survivors := range 2 {
			f := newFixture(t)
			f.writer.NowMillis += 60 * minute
			for range survivors {
				f.register("survivor", "a")
			}

			surviving := f.State
			last := f.register("lost", "b").ID + skippedIDs - 1
			for range 3 {
				f.State = surviving
				lose(&f.writer)
				f.commit(f.SetMode("", Fields{modeField: encodeJSON(modeReadWrite)}, false))

				id := f.register("c", "c").ID
				next := f.register("d", "d").ID
				if id <= last || next != id+1 {
					t.Errorf("IDs after a %s with %d survivors = %d, %d, want consecutive IDs above %d",
						name, survivors, id, next, last)
				}
				last = next
			}
		}
	}
}

func TestRegisterRejectsAmbiguousReference(t *testing.T) {
	f := newFixture(t)
	f.register("common", "c")
	f.register("other", "d")
	f.register("middle", "m", Reference{Name: "common", Subject: "common", Version: 1})

	references := []Reference{{
		Name:    "middle",
		Subject: "middle",
		Version: 1,
	}, {Name: "common", Subject: "other", Version: 1}}
	f.wantCode("top", Request{Text: "t", References: references}, InvalidSchema)

	references[1].Subject = "common"
	f.register("top", "t", references...)
}

func TestDeleteModeEndsImport(t *testing.T) {
	f := newFixture(t)
	f.commit(f.SetMode("", Fields{modeField: encodeJSON(modeImport)}, false))
	f.commit(f.DeleteMode(""))

	if v := f.register("s", "a"); v.ID != skippedIDs+1 {
		t.Errorf("first ID after an import = %d, want %d", v.ID, skippedIDs+1)
	}
}

func TestSubjectImportSkipsIDs(t *testing.T) {
	f := newFixture(t)
	f.commit(f.SetMode("imported", Fields{modeField: encodeJSON(modeImport)}, false))
	f.finish("imported", Request{Text: "a", ID: 7})
	f.finish("imported", Request{Text: "b", ID: 8})

	if v := f.register("other", "c"); v.ID != skippedIDs+9 {
		t.Errorf("ID during the import = %d, want %d", v.ID, skippedIDs+9)
	}

	f.commit(f.DeleteMode("imported"))
	if v := f.register("imported", "ab"); v.ID != skippedIDs+10 {
		t.Errorf("ID after the import = %d, want %d", v.ID, skippedIDs+10)
	}
}

func TestGlobalImportAssignsNoID(t *testing.T) {
	f := newFixture(t)
	f.register("other", "a")
	f.commit(f.SetMode("s", Fields{modeField: encodeJSON(modeReadWrite)}, false))
	f.commit(f.SetMode("", Fields{modeField: encodeJSON(modeImport)}, true))

	f.wantCode("s", Request{Text: "b"}, NotPermitted)
	if v := f.register("s", "a"); v.ID != 1 {
		t.Errorf("ID of an existing schema = %d, want 1", v.ID)
	}
}

func TestRepeatedImportAddsGUID(t *testing.T) {
	const guid = "11111111-2222-3333-4444-555555555555"
	f := newFixture(t)
	f.commit(f.SetMode("", Fields{modeField: encodeJSON(modeImport)}, false))
	f.finish("s", Request{Text: "a", ID: 7, Version: 1})
	derived := f.get("s", 1).GUID()
	f.commit(f.Register("s", Request{Text: "a", ID: 7, Version: 1, GUID: guid}, f.writer, f.parse))

	for _, name := range []string{guid, derived} {
		if v := f.WithGUID(name); v == nil || v.ID != 7 || v.GUID() != guid {
			t.Errorf("WithGUID(%s) = %+v, want schema 7 with the imported GUID", name, v)
		}
	}
}

func TestLookupParsesUnindexedVersionsOnce(t *testing.T) {
	f := newFixture(t)
	for i := 1; i <= 20; i++ {
		f.storeRecord(fmt.Sprintf(`{"keytype":"SCHEMA","subject":"s","version":%d,"magic":1}`, i),
			fmt.Sprintf(`{"subject":"s","version":%d,"id":%d,"schema":"a%d"}`, i, i, i))
	}

	for _, want := range []int{21, 1} {
		f.parses = 0
		if _, err := f.Lookup("s", Request{Text: "b"}, false, f.parse); CodeOf(err) != SchemaNotFound {
			t.Fatalf("Lookup = %v, want no schema", err)
		}
		if f.parses != want {
			t.Errorf("parses = %d, want %d", f.parses, want)
		}
	}
}
