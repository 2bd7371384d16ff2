// Package cliutil helps with what people type: it says which argument or flag is missing, which command or flag was probably
// meant, and reads ~ in paths as a shell does.
//
// It does not guess: what can't be understood stays an error, and nothing else is run in its place.
package cliutil
