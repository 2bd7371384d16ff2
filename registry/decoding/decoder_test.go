package decoding

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func lookUpOddIDs(_ context.Context, ref SchemaRef) (schema.Parsed, error) {
	if ref.ID%2 == 0 {
		return nil, errors.New("not found")
	}
	return formats.Parse(schema.Source{Type: schema.Avro, Text: `"int"`})
}

func TestDecoderCachesWithinLimits(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		lookups := 0
		d := New(func(ctx context.Context, id SchemaRef) (schema.Parsed, error) {
			lookups++
			return lookUpOddIDs(ctx, id)
		}, 4)

		decode := func(id, wantLookups int) {
			value := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), 14)
			got, err := d.Decode(t.Context(), ValueOf("t", value, nil))
			if (string(got) == "7") != (id%2 == 1) || (err != nil) != (id%2 == 0) || lookups != wantLookups {
				t.Fatalf("Decode(ID %d) = %s, %v after %d lookups, want %d lookups", id, got, err, lookups, wantLookups)
			}
		}

		const last = 4 * failuresMax
		for id := 1; id <= last; id++ {
			decode(id, id)
			decode(id, id)
		}
		if len(d.schemas) != 4 || len(d.failures) != failuresMax {
			t.Errorf("cached %d schemas and %d failures, want the limits", len(d.schemas), len(d.failures))
		}

		testkit.AdvanceClock(t, failureLifetime)
		decode(last-1, last)
		decode(last, last+1)
	})
}

func TestDecoderBacksOffDuringOutage(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		start := time.Now()
		var lookupSeconds []float64
		d := New(func(context.Context, SchemaRef) (schema.Parsed, error) {
			lookupSeconds = append(lookupSeconds, time.Since(start).Seconds())
			return nil, TemporaryError{errors.New("unavailable")}
		}, 1)

		for range 65 {
			if _, err := d.Decode(t.Context(), ValueOf("t", []byte{0, 0, 0, 0, 1}, nil)); err == nil {
				t.Fatal("Decode succeeded without a schema")
			}
			testkit.AdvanceClock(t, time.Second)
		}

		if want := []float64{0, 1, 2, 4, 8, 16, 32, 62}; !slices.Equal(lookupSeconds, want) {
			t.Errorf("lookups after %v seconds, want %v", lookupSeconds, want)
		}
	})
}

func TestHeaderNamesSchema(t *testing.T) {
	const guid = "\x01" + "0123456789abcdef"
	for _, tt := range []struct {
		header, value string
		want          *Framed
	}{
		{guid + "\x00", "data", &Framed{SchemaRef{GUID: "30313233-3435-3637-3839-616263646566"}, []byte("\x00data")}},
		{"\x00\x00\x00\x00\x07", "data", &Framed{SchemaRef{ID: 7, Subject: "t-value"}, []byte("data")}},
		{guid[:9], "\x00\x00\x00\x00\x07", nil},
	} {
		headers := []recordbatch.Header{{Key: "__value_schema_id", Value: []byte(tt.header)}}
		if got := ValueOf("t", []byte(tt.value), headers); !reflect.DeepEqual(got, tt.want) {
			t.Errorf("ValueOf(header %q) = %+v, want %+v", tt.header, got, tt.want)
		}
		if got := KeyOf("t", []byte("key"), headers); got != nil {
			t.Errorf("KeyOf(header %q of the value) = %+v, want nil", tt.header, got)
		}
	}
}

func FuzzDecoder(f *testing.F) {
	for _, seed := range []string{"", "plain", "\x00\x00\x00\x00\x01\x02", "\x00\xff\xff\xff\xff"} {
		f.Add([]byte(seed), []byte{})
		f.Add([]byte{2}, []byte(seed))
	}

	f.Fuzz(func(t *testing.T, data, header []byte) {
		framed := ValueOf("t", data, []recordbatch.Header{{Key: "__value_schema_id", Value: header}})
		got, err := New(lookUpOddIDs, 1).Decode(t.Context(), framed)
		if json.Valid(got) != (err == nil && framed != nil) {
			t.Errorf("Decode(%q, header %q) = %q, %v", data, header, got, err)
		}
	})
}
