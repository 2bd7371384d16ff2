// Package parallel runs a loop in a bounded number of goroutines.
package parallel
