package share

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// BenchmarkJobBesideLocks measures one job while others stay locked, between finished records.
func BenchmarkJobBesideLocks(b *testing.B) {
	for _, locks := range []int{0, 1900, 10_000} {
		b.Run(fmt.Sprint(locks), func(b *testing.B) {
			f := newFixture(b, raftcore.Offset(1<<40))
			f.sub.Settings.LocksMax = 20_000
			runJob := func() { f.want(f.useReceipt(f.fetch(1, 1), Accept), nil) }
			for range locks {
				f.fetch(1, 1)
				runJob()
			}

			for b.Loop() {
				runJob()
			}
		})
	}
}
