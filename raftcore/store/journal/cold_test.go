package journal

import (
	"bytes"
	"slices"
	"testing"
)

// bypassRecordingFS records the bytes of the last write that bypassed the page cache.
type bypassRecordingFS struct {
	FS
	uncachedBytes []byte
}

type bypassRecordingFile struct {
	File
	fs *bypassRecordingFS
}

func (c *bypassRecordingFS) Open(name string) (File, error) {
	f, err := c.FS.Open(name)
	return bypassRecordingFile{f, c}, err
}

func (f bypassRecordingFile) WriteUncached(cached, uncached [][]byte, at int64) error {
	f.fs.uncachedBytes = bytes.Join(uncached, nil)
	return f.WriteParts(slices.Concat(cached, uncached), at)
}

// openBypassRecordingJournal returns a journal and a function that appends values to it. That
// function returns the bytes that bypassed the page cache, and the location of the first value.
func openBypassRecordingJournal(t *testing.T) (*Journal, func(...Value) (uncached []byte, first ValueSpan)) {
	fs := &bypassRecordingFS{FS: NewMemFS()}
	j, err := Open(Options{FS: fs}, 0, nil)
	must(t, err)
	return j, func(values ...Value) ([]byte, ValueSpan) {
		fs.uncachedBytes = nil
		spans, err := j.Append(nil, values)
		must(t, err)
		return fs.uncachedBytes, spans[0]
	}
}

func newUncachedValue(n int) Value {
	return Value{Data: bytes.Repeat([]byte{'c'}, n), SkipPageCache: true}
}

func TestOnlyLargeTrailingValuesBypassCache(t *testing.T) {
	_, write := openBypassRecordingJournal(t)
	half := newUncachedValue(cacheBypassBytesMin / 2)
	warm := Value{Data: []byte("warm")}
	for name, c := range map[string]struct {
		values []Value
		want   int
	}{
		"at the end": {[]Value{half, warm, half, half}, cacheBypassBytesMin},
		"too short":  {[]Value{half, warm, half}, 0},
		"not last":   {[]Value{half, half, warm}, 0},
	} {
		if cold, _ := write(c.values...); !bytes.Equal(cold, newUncachedValue(c.want).Data) {
			t.Errorf("%s: %d bytes bypassed the page cache, want %d", name, len(cold), c.want)
		}
	}
}

func TestReadAfterWritePausesCacheBypass(t *testing.T) {
	j, write := openBypassRecordingJournal(t)
	run := newUncachedValue(cacheBypassBytesMin)
	_, small := write(newUncachedValue(2*cacheBypassBytesMin/bypassPauseBytesPerByteRead), run)
	_, err := j.ReadValueForMaintenance(nil, small)
	must(t, err)
	if cold, _ := write(run); cold == nil {
		t.Fatal("a write after ReadValueForMaintenance() used the page cache, want it bypassed")
	}

	_, err = j.ReadValueInto(nil, small)
	must(t, err)
	for i, past := range []bool{false, false, true} {
		if cold, _ := write(run); (cold != nil) != past {
			t.Errorf("write %d after a read bypassed the page cache with %d bytes, want bypass = %v",
				i, len(cold), past)
		}
	}
}
