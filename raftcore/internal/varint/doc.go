// Package varint decodes the numbers of stored values and Raft entries. It accepts only the shortest form
// of a number, so that every value has exactly one encoding and corruption is not mistaken for valid data.
package varint
