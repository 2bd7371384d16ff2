// Package copies checks that resumable snapshots keep their progress (invariant 15).
//
// It sees only the requests, the responses and the receiver's disk, and decodes the wire format
// independently of the product. The simulator's model checks the content of an installed copy.
package copies
