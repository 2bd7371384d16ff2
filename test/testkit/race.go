//go:build race

package testkit

const raceDetectorEnabled = true
