package recordbatch

import "testing"

func thousandSmallRecords() []Record {
	rs := make([]Record, 1000)
	for i := range rs {
		rs[i] = Record{
			Key:             []byte("key"),
			Value:           []byte("sixteen bytes ok"),
			TimestampMillis: 1_700_000_000_000 + int64(i),
		}
	}
	return rs
}

func TestEncodeAndValidateDoNotAllocate(t *testing.T) {
	rs := thousandSmallRecords()
	b := mustEncode(t, Producer{1, 0, 0}, rs...)
	buf := make([]byte, 0, 1<<20)
	for name, f := range map[string]func(){
		"Encode":      func() { _, _ = Encode(buf, None, rs) }, // cannot fail: rs was encoded above
		"ParseHeader": func() { _, _ = ParseHeader(b) },        // cannot fail: b is valid
		"Validate":    func() { _, _ = Validate(b, noSizeLimits) },
	} {
		if n := testing.AllocsPerRun(20, f); n != 0 {
			t.Errorf("%s() made %v allocations, want 0", name, n)
		}
	}
}

func BenchmarkEncode1000Records(b *testing.B) {
	rs := thousandSmallRecords()
	buf := make([]byte, 0, 1<<20)
	for b.Loop() {
		if _, err := Encode(buf, None, rs); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkParseHeader(b *testing.B) {
	batch := mustEncode(b, None, thousandSmallRecords()...)
	for b.Loop() {
		if _, err := ParseHeader(batch); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkValidate1000Records(b *testing.B) {
	batch := mustEncode(b, None, thousandSmallRecords()...)
	for b.Loop() {
		if _, err := Validate(batch, noSizeLimits); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDecode1000Records(b *testing.B) {
	batch := mustEncode(b, None, thousandSmallRecords()...)
	for b.Loop() {
		if _, err := Decode(batch); err != nil {
			b.Fatal(err)
		}
	}
}
