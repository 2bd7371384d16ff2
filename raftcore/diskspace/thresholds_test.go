package diskspace

import "testing"

func TestThresholdsScaleWithDiskSize(t *testing.T) {
	const mib = 1 << 20
	for total, want := range map[uint64]Thresholds{
		1 << 30:   {Background: 320 * mib, Resume: 320 * mib, Low: 256 * mib, Critical: 64 * mib},
		100 << 30: {Background: 10 << 30, Resume: 640 * mib, Low: 512 * mib, Critical: 128 * mib},
	} {
		if got := ThresholdsFor(total); got != want {
			t.Errorf("ThresholdsFor(%d) = %+v, want %+v", total, got, want)
		}
	}
}
