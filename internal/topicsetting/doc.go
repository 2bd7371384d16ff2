// Package topicsetting declares the names of the topic settings that code looks up. It has no
// dependencies, so state machines, nodes and clients can all import it.
//
// The type, default and validation of every setting are in router/settings. A setting that no code
// looks up is named only in that package's table.
package topicsetting
