// Package mirrortest starts the two clusters of a mirror on the fake clock, and compares their
// topics. The tests of package mirror and of the packages below it share it.
//
// It imports none of those packages, so that their internal tests can import it.
package mirrortest
