// Package mangen generates the man pages and shell completions of a program from its cobra
// commands.
//
// It is not linked into released programs. "make dist" builds each program with the "manual" build
// tag, which makes the program call Main and exit.
package mangen
