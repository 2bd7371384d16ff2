//go:build race

package main

func init() { sweepSeeds, sameSeeds = 10, 1 }
