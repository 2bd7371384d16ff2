// Package recordheader parses a record header as people type it, for mrctl and the console.
package recordheader
