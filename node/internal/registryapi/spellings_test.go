package registryapi

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

type writerModel struct {
	name    string
	request registry.Request
	counts  counting
	// losesEntries is true if Confluent's registry stores the schema in the layout fieldsFirst.
	losesEntries bool
}

// disagreeingPairs is the table "Nested messages after a map" in docs/registry.md.
var disagreeingPairs = map[string][]string{
	"Java":             {"JavaScript"},
	"Python":           {"JavaScript"},
	"Java, normalized": {"Go"},
	"Java, latest":     {"Go"},
	"JavaScript":       {"Go"},
	"Go":               {"Java", "Python", "JavaScript", "Go", "mrctl"},
}

// agreesOnConfluent reports whether a reader finds a message there.
func (w *writerModel) agreesOnConfluent(reader string, indexes func(counting) []int) bool {
	counts := noEntries
	switch {
	case reader == "Go" && !w.losesEntries:
		return false // its parser rejects the option map_entry
	case reader == "Go":
		counts = entriesFirst
	case reader != "JavaScript" && !w.losesEntries:
		counts = inPlace
	}
	return slices.Equal(indexes(counts), indexes(w.counts))
}

// spellingTest registers the spellings of one file.
type spellingTest struct {
	*testing.T
	service *Service
	indexes map[counting]map[string][]int
	checked map[string]bool // by writer and stored text
}

func TestEveryReaderResolvesWrittenMessage(t *testing.T) {
	for seed := range testkit.ShortOrFull[uint64](4, 40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, last := rand.New(rand.NewPCG(seed, 0)), 0
			file := []declaration{generateMessage(random, &last, 0), generateMessage(random, &last, 0)}
			s := &spellingTest{t, New(Config{Parse: formats.Parse}), map[counting]map[string][]int{}, map[string]bool{}}
			for _, c := range []counting{inPlace, entriesFirst, noEntries} {
				s.indexes[c] = indexesOf(file, c, nil, map[string][]int{})
			}

			t.Log(printFile(file, asWritten))
			descriptor := toBase64(t, compile(t, printFile(file, asWritten)))
			java := printFile(file, withEntries)
			s.registerInEveryOrder(registry.NewState(), []writerModel{
				{"Java", registry.Request{Text: java}, inPlace, false},
				{"Java, normalized", registry.Request{Text: java, Normalize: true}, noEntries, true},
				{"Java, latest", registry.Request{Text: printFile(file, asWritten)}, noEntries, true},
				{"Python", registry.Request{Text: descriptor}, inPlace, false},
				{"JavaScript", registry.Request{Text: descriptor, Client: registry.JavaScriptClient}, noEntries, false},
				{"Go", registry.Request{Text: printFile(file, fieldsFirst), Client: registry.GoClient}, inPlace, true},
			})
		})
	}
}

func (s *spellingTest) registerInEveryOrder(state *registry.State, writers []writerModel) {
	for i, w := range writers {
		w.request.Type = schema.Protobuf
		v, next := s.register(state, w.request)
		if key := w.name + v.Text; !s.checked[key] {
			s.checked[key] = true
			s.checkReaders(snapshot{State: next}, v, &w)
		}

		// Only Go's spelling, if it comes first, keeps a file with all maps last from having one ID.
		isUniform := maps.EqualFunc(s.indexes[inPlace], s.indexes[noEntries], slices.Equal)
		if isUniform && v.Number > 2 {
			s.Fatalf("%s registered version %d of a file on which all clients agree", w.name, v.Number)
		}
		s.registerInEveryOrder(next, slices.Delete(slices.Clone(writers), i, i+1))
	}
}

var testWriter = registry.Writer{Origin: registry.Origin{ClusterID: "c"}}

func (s *spellingTest) register(state *registry.State, r registry.Request) (*registry.Version, *registry.State) {
	parse, release := s.service.parsers.open(s.Context())
	defer release()

	for {
		v, change, err := state.Register("s", r, testWriter, parse)
		testkit.Must(s, err)

		if !change.IsEmpty() {
			state = applyChange(s.T, state, change)
		}
		if !change.IsReservation() {
			return v, state
		}
	}
}

func applyChange(t *testing.T, state *registry.State, change registry.Change) *registry.State {
	a, err := state.NewAppend(change, testWriter)
	testkit.Must(t, err)
	recordbatch.SetBase(a.Batch, state.NextOffset, 0)
	info, err := recordbatch.ParseStoredHeader(a.Batch)
	testkit.Must(t, err)

	next, err := state.Advance([][]byte{a.Batch}, info.EndOffset(), 0)
	testkit.Must(t, err)
	return next
}

func (s *spellingTest) fetch(state snapshot, v *registry.Version, client, format string) string {
	r := &request{Service: s.service, ctx: s.Context(), query: url.Values{"format": {format}}, header: http.Header{}}
	r.header.Set("Confluent-Client-Version", client+"/1")
	rendered, err := r.render(state, v)
	testkit.Must(s, err)
	return rendered.Text
}

func (s *spellingTest) checkReaders(state snapshot, v *registry.Version, w *writerModel) {
	descriptor := fromBase64(s.T, s.fetch(state, v, "python", formatSerialized))
	for reader, names := range map[string]namesByIndexes{
		"Java":       readAsJava(s.T, s.fetch(state, v, "java", "")),
		"Go":         readDescriptor(compile(s.T, s.fetch(state, v, "go", "")), false),
		"Python":     readDescriptor(descriptor, false),
		"JavaScript": readDescriptor(descriptor, true),
		"mrctl":      s.decodeAll(state, v, w),
	} {
		for want, written := range s.indexes[w.counts] {
			isExcused := slices.Contains(disagreeingPairs[w.name], reader) &&
				!w.agreesOnConfluent(reader, func(c counting) []int { return s.indexes[c][want] })
			if got := names[fmt.Sprint(written)]; got != want && !isExcused {
				s.Errorf("%s reads a %s of writer %q as %q, with the schema:\n%s", reader, want, w.name, got, v.Text)
			}
		}
	}
}

func (s *spellingTest) decodeAll(state snapshot, v *registry.Version, w *writerModel) namesByIndexes {
	parsed, err := state.Parse(v, formats.Parse)
	testkit.Must(s, err)

	names := namesByIndexes{}
	for _, indexes := range s.indexes[w.counts] {
		payload := binary.AppendVarint(nil, int64(len(indexes)))
		for _, index := range indexes {
			payload = binary.AppendVarint(payload, int64(index))
		}

		decoded, _ := parsed.Decode(append(payload, "\xc0\x3e\x01"...)) // field 1000; a failure leaves no name
		_, name, _ := strings.Cut(string(decoded), `"is_`)
		names[fmt.Sprint(indexes)], _, _ = strings.Cut(name, `"`)
	}
	return names
}
