// Package trial provides the building blocks of benchmark comparisons. It runs one mrbench load
// against a new three-node cluster, rotates the order of the compared configurations, and computes
// their ratio with a confidence interval. test/bench uses it to compare builds and flags, and
// test/peers to compare other systems.
//
// The package prints nothing and has no pass or fail thresholds.
package trial
