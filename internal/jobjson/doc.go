// Package recordtext writes a queue's records as JSON lines, for mrctl and the HTTP API. The format is
// that of package recordtext, with additional fields.
package jobjson
