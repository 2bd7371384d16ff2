package share

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

var delayTestMillis = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

func dueMillisOf(value string, timestampMillis int64) int64 {
	headers := []recordbatch.Header{{Key: DelayHeader, Value: []byte(value)}}
	return dueMillis(&recordbatch.Record{TimestampMillis: timestampMillis, Headers: headers}, delayTestMillis)
}

func TestDelayHeaderSpellings(t *testing.T) {
	for _, value := range []string{
		"10m", "600s", " 10 MIN\r\n", "\ufeff10 minutes", `"10m"`, "10m\x00", "10m0s",
		"2030-01-01T00:10:00Z", "2030-01-01 01:10:00.000+01:00", "2030-01-01t00:10:00z",
	} {
		if got := dueMillisOf(value, delayTestMillis) - delayTestMillis; got != 600_000 {
			t.Errorf("delay of %q = %d ms, want 10 minutes", value, got)
		}
	}
}

func TestMalformedDelayHeaderIsIgnored(t *testing.T) {
	for _, value := range []string{"", "soon", "600", "-5m", "400d", "9999-01-01T00:00:00Z", strings.Repeat("1s", 99)} {
		if got := dueMillisOf(value, delayTestMillis); got != 0 {
			t.Errorf("due time of %q = %d, want none", value, got)
		}
	}
}

func FuzzDelayHeader(f *testing.F) {
	f.Add("10m", delayTestMillis)
	f.Add("2030-01-01T00:10:00Z", int64(-1))
	f.Add("1h", int64(1<<63-1))

	f.Fuzz(func(t *testing.T, value string, timestampMillis int64) {
		if got := dueMillisOf(value, timestampMillis) - delayTestMillis; got > DelayMillisMax+configDayMillis {
			t.Errorf("delay of %q = %d ms, above the limit", value, got)
		}
	})
}
