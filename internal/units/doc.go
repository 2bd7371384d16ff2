// Package units parses and formats the sizes, durations and retention limits that people type. The
// programs and the web console share it, so that each accepts what the others print.
package units
