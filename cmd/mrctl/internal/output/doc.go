// Package output formats the values that several mrctl commands print, and wraps stdout so that a
// command notices when the reader of a pipe has exited.
package output
