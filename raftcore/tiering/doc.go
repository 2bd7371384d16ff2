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
//
// # Design
//
//   - The list of objects is Raft state. One command records an object and truncates the local log,
//     so no crash can separate the two, and a replica move copies no remote data.
//   - An object has record batches, not Raft entries. It ends below the last stable offset, and
//     each batch is marked as aborted or not, so a read needs no transaction index.
//   - The list has each object's sections. A read therefore takes one request, and retention works
//     while the bucket is down.
//   - Names are never reused, so two leaders or two clones cannot overwrite each other's objects.
//   - The nodes look for every object, because an endpoint or a mount can change at any time.
//     Seeing the other nodes' earlier writes is not enough: a replicated copy of the bucket has
//     those too.
//   - A sweep deletes only what was garbage at a committed mark that is a day old. In that time,
//     the owner token reveals a running clone.
//   - An object is restorable from its upload on, because it has only committed, stable records. An
//     upload therefore first waits until the node's metadata has reached the catalog's stamp.
//   - Only a claim replaces history. A leader compares the index files with its state in each term
//     and hourly, and neither uploads nor sweeps before that.
package tiering
