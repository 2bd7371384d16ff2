// Package mangen writes the man pages and the shell completion of a program, from its commands.
//
// It is in no program that people run: those built with the tag manual call it and do nothing else, for make dist.
package mangen
