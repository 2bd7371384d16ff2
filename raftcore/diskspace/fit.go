package diskspace

import "math"

// Shortfall returns how many more bytes must be free before neededBytes can be added to a disk
// without taking it below the Background threshold. It returns 0 if the bytes fit, or if totalBytes
// is 0, which means that the size of the disk is unknown.
func Shortfall(freeBytes, totalBytes, neededBytes uint64) uint64 {
	if totalBytes == 0 {
		return 0
	}

	required := add(neededBytes, ThresholdsFor(totalBytes).Background)

	return required - min(required, freeBytes)
}

// add returns a+b, or the largest value if the sum overflows. Sizes come from other nodes.
func add(a, b uint64) uint64 {
	return a + min(b, math.MaxUint64-a)
}
