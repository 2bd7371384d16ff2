// Package safety decides whether a mirrored topic is safe to promote. [Assess] is the only place
// that does so. `mrctl mirror promote` and `check` pass it what they have just read from both
// clusters, and the copier passes it the results of each round. `mrctl mirror status` and the health
// check cannot reach the source, so they pass it the copier's latest report.
//
// A fact that is missing is a risk. The zero [Observation] therefore never allows a promotion.
//
// The package has no clock, goroutine or I/O.
package safety
