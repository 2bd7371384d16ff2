// Package consumer implements "mrctl consumer", which lists and describes consumer groups, resets
// their committed offsets and deletes them.
package consumer
