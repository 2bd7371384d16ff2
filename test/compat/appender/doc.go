// Package appender appends records with plain gRPC calls. Unlike the Go client, it works with the
// nodes of every release.
package appender
