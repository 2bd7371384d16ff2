package dial

import "testing"

func TestIsNetworkLimited(t *testing.T) {
	earlier := SendStats{AckedBytes: 1000, ReceiverLimitedMicros: 7}
	for name, c := range map[string]struct {
		stats SendStats
		want  bool
	}{
		"an idle link":    {earlier, false},
		"a short burst":   {SendStats{AckedBytes: 9000, ReceiverLimitedMicros: 7, UnsentBytes: 1000}, false},
		"a busy receiver": {SendStats{AckedBytes: 2000, ReceiverLimitedMicros: 8, UnsentBytes: 1000}, false},
		"a slow link":     {SendStats{AckedBytes: 2000, ReceiverLimitedMicros: 7, UnsentBytes: 1000}, true},
		"a black hole":    {SendStats{AckedBytes: 1000, ReceiverLimitedMicros: 7, HasTimedOut: true}, true},
	} {
		if got := c.stats.IsNetworkLimited(earlier); got != c.want {
			t.Errorf("%s: IsNetworkLimited() = %v, want %v", name, got, c.want)
		}
	}
}
