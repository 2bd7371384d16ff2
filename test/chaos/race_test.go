//go:build race

package main

// buildFlags enables the race detector in the nodes when this test itself runs with it. With
// GORACE=halt_on_error=1, a race stops the node and fails the scenario.
var buildFlags = []string{"-race"}
