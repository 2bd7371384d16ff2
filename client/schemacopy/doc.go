// Package schemacopy gives a cluster the schemas of records that are copied to it, under the same IDs.
//
// Package registry decides what to add. This package reads the target's topic _schemas, and appends to it
// on the condition that it has not grown, as the nodes do. The user therefore needs the permissions read
// and write on that topic, and create if it does not exist.
//
// This package is not a public API, and can change in any release.
package schemacopy
