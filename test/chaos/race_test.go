//go:build race

package main

// buildFlags builds the nodes with the race detector too. With GORACE=halt_on_error=1, a race stops
// the node and fails the scenario.
var buildFlags = []string{"-race"}
