package registry

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// letters is a schema language that ignores case. A reader needs all the letters of the writer.
type letters struct {
	schema.Parsed
	text, source string
}

func (l letters) NormalForm() string    { return l.text }
func (l letters) Text() (string, error) { return l.source, nil }

func (l letters) CheckReads(writer schema.Parsed, _ schema.CompareOptions) []schema.Incompatibility {
	if missing := strings.Trim(writer.NormalForm(), l.text); missing != "" {
		return []schema.Incompatibility{{Path: missing}}
	}
	return nil
}

type fixture struct {
	*State
	t      testing.TB
	writer Writer
	log    [][]byte
	parses int
}

func newFixture(t testing.TB) *fixture {
	w := Writer{Origin: Origin{ClusterID: "c", TopicID: 1}, NowMillis: idClockStartUnixSeconds * 1000}
	return &fixture{State: NewState(), t: t, writer: w}
}

func (f *fixture) parse(s schema.Source) (schema.Parsed, error) {
	f.parses++
	return letters{text: strings.ToLower(s.Text), source: s.Text}, nil
}

func (f *fixture) store(batch []byte) {
	recordbatch.SetBase(batch, f.NextOffset, 0)
	info, err := recordbatch.ParseStoredHeader(batch)
	testkit.Must(f.t, err)

	f.log = append(f.log, batch)
	f.State, err = f.Advance([][]byte{batch}, info.EndOffset(), 0)
	testkit.Must(f.t, err)
}

func (f *fixture) storeRecord(key, value string) {
	batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{
		Key:   []byte(key),
		Value: []byte(value),
	}})
	testkit.Must(f.t, err)
	f.store(batch)
}

func (f *fixture) commit(_ any, c Change, err error) {
	f.t.Helper()
	testkit.Must(f.t, err)

	a, err := f.NewAppend(c, f.writer)
	testkit.Must(f.t, err)
	f.store(a.Batch)
}

func (f *fixture) register(subject, text string, references ...Reference) *Version {
	f.t.Helper()
	v, _ := f.finish(subject, Request{Text: text, References: references})
	return v
}

// finish makes all appends of a registration, and returns the last change.
func (f *fixture) finish(subject string, r Request) (*Version, Change) {
	f.t.Helper()
	v, c, err := f.Register(subject, r, f.writer, f.parse)
	f.commit(v, c, err)
	if c.IsReservation() {
		return f.finish(subject, r)
	}
	return v, c
}

func (f *fixture) wantCode(subject string, r Request, want Code) {
	f.t.Helper()
	if _, _, err := f.Register(subject, r, f.writer, f.parse); CodeOf(err) != want {
		f.t.Errorf("Register(%s, %.20s) = %v, want code %d", subject, r.Text, err, want)
	}
}

// compact replays only the last record of each key, without tombstones.
func (f *fixture) compact() {
	var records []recordbatch.Record
	for _, batch := range f.log {
		decoded, err := recordbatch.Decode(batch)
		testkit.Must(f.t, err)
		records = append(records, decoded...)
	}

	last := map[string]int{}
	for i, r := range records {
		last[string(r.Key)] = i
	}

	f.State = NewState()
	f.log = nil
	for i, r := range records {
		if last[string(r.Key)] == i && r.Value != nil {
			f.storeRecord(string(r.Key), string(r.Value))
		}
	}
}
