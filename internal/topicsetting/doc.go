// Package topicsetting declares what state machines, nodes and clients all need to know about topic
// settings: the names that code looks up, the defaults of a new topic, and the terms of schema
// validation on produce. It has no dependencies.
//
// The type, default and validation of every setting are in router/settings. A setting that no code
// looks up is named only in that package's table. Package registry/validation applies the schema
// rules to records.
package topicsetting
