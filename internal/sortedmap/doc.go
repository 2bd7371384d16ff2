// Package sortedmap has an immutable map with sorted keys. A changed map shares most of its memory with
// the original, so a change takes logarithmic time. Any number of goroutines may use and change one map.
package sortedmap
