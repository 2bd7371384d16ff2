// Package records implements "mrctl append", which produces the lines of stdin as records, and
// "mrctl read", which consumes records and prints them. Both stream in bounded memory.
package records
