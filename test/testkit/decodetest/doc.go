// Package decodetest helps tests check that a decoder allocates a bounded amount of memory on
// untrusted input.
package decodetest
