// Package tiering moves a partition's old records to a bucket, reads them back, and deletes the
// objects that are no longer needed. Package partition has the formats and the replicated state.
//
// A partition's leader takes these steps, each on one of the node's workers:
//
//  1. Storage.Upload builds an object from the records that are beyond local retention.
//  2. After Storage.VerifyAfterMillis, Storage.Verify reads the object back. The wait covers stores
//     that acknowledge a write before it is durable. A majority of the nodes must also find it.
//  3. The leader proposes a partition.Offload, which deletes the local copies.
//  4. Storage.UpdateIndex records the commit in the bucket, for a restore without the cluster.
//     It also finds the index files of another history, which stop all steps (foreign_index.go).
//  5. Storage.Sweep later deletes the objects that have expired or were never committed.
//
// The metadata leader calls Storage.Maintain, which detects clones of the cluster (owner.go) and
// deletes the objects of purged topics.
//
// The functions block on the Bucket. They read no clock and start no goroutine, so the simulator
// runs them too.
package tiering
