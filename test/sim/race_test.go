//go:build race

package main

func init() { sweepSeeds, determinismSeeds = 10, 1 }
