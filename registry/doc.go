// Package registry is the pure core of the schema registry: it has no clock, goroutine or I/O.
//
// The registry's data is the topic _schemas, in the record format of Confluent's registry. A node
// replays that topic into a [State]. To make a change, it reads to the end of the topic, calls a
// method such as [State.Register], and appends the result of [State.NewAppend]. The append succeeds
// only if the topic has not grown, so the nodes need no primary. After any failure, the node reads
// and decides again. An unused ID takes two appends, of which the first reserves it.
//
// The package does not know the schema languages. Methods that need them take a schema.Parser.
//
// This package and those below it are not a public API, and can change in any release.
package registry
