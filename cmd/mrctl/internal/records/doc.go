// Package records implements "mrctl produce", which produces the lines of stdin as records, and
// "mrctl consume", which consumes records and prints them. Both stream in bounded memory.
package records
