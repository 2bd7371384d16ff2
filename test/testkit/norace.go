//go:build !race

package testkit

// RaceDetectorEnabled reports whether the test binary was built with -race.
const RaceDetectorEnabled = false
