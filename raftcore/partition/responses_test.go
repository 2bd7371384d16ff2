package partition

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestCheckFetchOffset(t *testing.T) {
	for _, c := range []struct {
		offset, confirmed raftcore.Offset
		want              error
	}{
		{4, UnconfirmedHighWatermark, ErrOutOfRange},
		{5, UnconfirmedHighWatermark, nil},
		{10, UnconfirmedHighWatermark, nil},
		{11, UnconfirmedHighWatermark, ErrOffsetUnconfirmed},
		{11, 11, nil},
		{12, 11, ErrOutOfRange},
		{10, 9, nil},
	} {
		if err := CheckFetchOffset(c.offset, 5, 10, c.confirmed); !errors.Is(err, c.want) {
			t.Errorf("CheckFetchOffset(%d, bounds [5, 10], confirmed %d) = %v, want %v",
				c.offset, c.confirmed, err, c.want)
		}
	}
}

func TestRetentionAfterUndelete(t *testing.T) {
	const hour, undeleted = 3600_000, 1_000 * 3600_000
	for _, c := range []struct {
		millis, since int64
		suspended     bool
	}{
		{hour, 0, true},
		{hour, hour - 1, true},
		{hour, hour, false},
		{100 * hour, 23 * hour, true},
		{100 * hour, 24 * hour, false},
		{hour, -48 * hour, false},
	} {
		got := Retention{Millis: c.millis, Bytes: 7}.WithPauseAfter(undeleted).At(undeleted + c.since)
		if (got.Millis == 0) != c.suspended || got.Bytes != 7 {
			t.Errorf(
				"retention of %d ms, %d ms after an undelete = %+v, want Bytes 7 and time retention suspended = %v",
				c.millis, c.since, got, c.suspended)
		}
	}
}
