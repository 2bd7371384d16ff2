package node

import "github.com/multiraftd/multiraftd/node/datadir"

// DataError reports that a node cannot run on its data directory. The stored data is left
// unchanged.
type DataError = datadir.DataError

// StorageError reports that the node's storage has failed or is corrupt. The node acknowledges no
// writes after the failure.
type StorageError = datadir.StorageError
