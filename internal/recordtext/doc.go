// Package recordtext defines records as text, for mrctl, the HTTP API and the console: the JSON lines
// of records and of a queue's jobs, and a header as people type it.
package recordtext
