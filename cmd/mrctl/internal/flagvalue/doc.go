// Package flagvalue parses the values that several mrctl commands accept: times, intervals,
// positions in a partition, retention times and sizes. It also formats retention times and sizes,
// in a form that it can parse again.
package flagvalue
