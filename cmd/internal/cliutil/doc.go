// Package cliutil holds command-line helpers that the programs share. It reports missing arguments
// and flags, suggests corrections for mistyped commands and flags, parses sizes and durations,
// reads passwords, and expands ~ in paths.
//
// It only suggests. Invalid input is always an error, and no other command is run instead.
package cliutil
