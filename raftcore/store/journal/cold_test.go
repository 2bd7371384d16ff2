package journal

import (
	"bytes"
	"slices"
	"testing"
)

// coldFS records the bytes of the last write that bypassed the page cache.
type coldFS struct {
	FS
	cold []byte
}

type coldFile struct {
	File
	fs *coldFS
}

func (c *coldFS) Open(name string) (File, error) {
	f, err := c.FS.Open(name)
	return coldFile{f, c}, err
}

func (f coldFile) WriteCold(warm, cold [][]byte, at int64) error {
	f.fs.cold = bytes.Join(cold, nil)
	return f.WriteParts(slices.Concat(warm, cold), at)
}

// openCold returns a journal and an append function that returns the bytes that bypassed the page
// cache and the span of the first value.
func openCold(t *testing.T) (*Journal, func(...Value) (cold []byte, first Span)) {
	fs := &coldFS{FS: NewMemory()}
	j, err := Open(Options{FS: fs}, 0, nil)
	must(t, err)
	return j, func(values ...Value) ([]byte, Span) {
		fs.cold = nil
		spans, err := j.Append(nil, values)
		must(t, err)
		return fs.cold, spans[0]
	}
}

func coldValue(n int) Value { return Value{Data: bytes.Repeat([]byte{'c'}, n), Cold: true} }

func TestOnlyLongColdTailBypassesCache(t *testing.T) {
	_, write := openCold(t)
	half, warm := coldValue(coldBytesMin/2), Value{Data: []byte("warm")}
	for name, c := range map[string]struct {
		values []Value
		want   int
	}{
		"at the end": {[]Value{half, warm, half, half}, coldBytesMin},
		"too short":  {[]Value{half, warm, half}, 0},
		"not last":   {[]Value{half, half, warm}, 0},
	} {
		if cold, _ := write(c.values...); !bytes.Equal(cold, coldValue(c.want).Data) {
			t.Errorf("%s: %d bytes went past the cache, want %d", name, len(cold), c.want)
		}
	}
}

func TestColdReadSuspendsCacheBypass(t *testing.T) {
	j, write := openCold(t)
	run := coldValue(coldBytesMin)
	_, small := write(coldValue(2*coldBytesMin/coldMissFactor), run)
	_, err := j.Inspect(nil, small)
	must(t, err)
	if cold, _ := write(run); cold == nil {
		t.Fatal("a scrub counts as a reader")
	}
	_, err = j.AppendValue(nil, small)
	must(t, err)
	for i, past := range []bool{false, false, true} {
		if cold, _ := write(run); (cold != nil) != past {
			t.Errorf("run %d after the read: %d bytes went past the cache", i, len(cold))
		}
	}
}
