package units

import (
	"math"
	"strconv"
)

// rateUnits lists the units for printing a rate. They are powers of 1000, as is usual for network
// throughput.
var rateUnits = []struct {
	suffix string
	factor uint64
}{{"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}}

// FormatRate formats bytes per second, where 0 is unlimited.
func FormatRate(bytesPerSecond uint64) string {
	if bytesPerSecond == 0 {
		return Unlimited
	}

	for _, u := range rateUnits {
		if bytesPerSecond%u.factor == 0 {
			return strconv.FormatUint(bytesPerSecond/u.factor, 10) + u.suffix + "/s"
		}
	}
	return FormatSizeAsWord(int64(min(bytesPerSecond, math.MaxInt64))) + "/s"
}
