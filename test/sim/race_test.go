//go:build race

package main

func init() {
	sweepSeedCount = 10
	determinismSeedCount = 1
}
