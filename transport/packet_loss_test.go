package transport

import "testing"

func TestLossPercent(t *testing.T) {
	for _, c := range []struct{ sent, retransmitted, want uint32 }{
		{0, 0, 0}, {10, 4, 0}, {10, 5, 50}, {1000, 9, 0}, {1000, 25, 2}, {0, 5, 0}, {1 << 31, 1 << 30, 50},
	} {
		if got := lossPercent(c.sent, c.retransmitted); got != c.want {
			t.Errorf("lossPercent(%d, %d) = %d, want %d", c.sent, c.retransmitted, got, c.want)
		}
	}
}
