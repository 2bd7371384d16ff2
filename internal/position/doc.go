// Package position parses the positions in a partition that people type, and resolves them to offsets.
// mrctl, the console and the HTTP API all use it, and the schema encoders use its parser of times. It
// does no I/O: the caller supplies the time, the time zone and a function that reads records.
package position
