// Package remote runs the parts of tiered storage that belong to a node, not to a partition. It checks
// that the bucket works, finds lost objects, and takes the metadata leader's steps (see
// tiering.Storage.Maintain).
package remote
