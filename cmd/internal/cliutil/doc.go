// Package cliutil holds command-line helpers that the programs share. It reports missing arguments
// and flags, suggests corrections for mistyped commands and flags, defines flags with units,
// reads passwords, and expands ~ in paths.
//
// Corrections are only suggested, never applied: a mistyped command is always an error.
package cliutil
