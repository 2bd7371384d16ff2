// Package records implements "mrctl produce", which produces the lines of stdin as records,
// "mrctl consume", which consumes records and prints them, and "mrctl copy", which copies records
// between topics. All three stream in bounded memory.
package records
